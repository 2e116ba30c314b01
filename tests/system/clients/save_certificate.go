// SPDX-License-Identifier: Apache-2.0

// Gets the certificates of a delete and of a job with both clients that generated.py generates, and writes each as JSON
// again, followed by a zero byte. The arguments are the address of a node, the id of the delete, and that of the job.
package main

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"log"
	"os"

	"client/lethe"
	ogen "client/ogen"
)

// The client of ogen demands a token. A node without a file of tokens ignores it.
type anyToken struct{}

func (anyToken) Token(context.Context, ogen.OperationName) (ogen.Token, error) {
	return ogen.Token{Token: "unused"}, nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func save(certificate any) {
	fmt.Printf("%s\x00", must(json.Marshal(certificate)))
}

func main() {
	ctx, address, deleteID, jobID := context.Background(), os.Args[1], os.Args[2], os.Args[3]

	first := must(lethe.NewClientWithResponses(address))
	save(must(first.GetCertificateWithResponse(ctx, deleteID, nil)).JSON200)
	save(must(first.GetJobCertificateWithResponse(ctx, jobID, nil)).JSON200)

	second := must(ogen.NewClient(address, anyToken{}))
	save(must(second.GetCertificate(ctx, ogen.GetCertificateParams{DeleteID: deleteID})).(*ogen.CertificateHeaders).Response)
	save(must(second.GetJobCertificate(ctx, ogen.GetJobCertificateParams{JobID: jobID})).(*ogen.GetJobCertificateOKHeaders).Response)
}
