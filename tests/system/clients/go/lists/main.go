// SPDX-License-Identifier: Apache-2.0

// For each list of servers among its arguments, this prints the client's URLs, or "refused". See server_lists.py.
package main

import (
	"fmt"
	"os"
	"strings"

	"lethe"
)

func main() {
	for _, servers := range os.Args[1:] {
		if client, err := lethe.New(servers, nil); err != nil {
			fmt.Println("refused")
		} else {
			fmt.Println(strings.TrimSuffix(strings.TrimPrefix(client.String(), "lethe.Client("), ")"))
		}
	}
}
