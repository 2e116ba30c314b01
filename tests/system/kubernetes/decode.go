// SPDX-License-Identifier: Apache-2.0

// Decodes the manifests on standard input into the types of Kubernetes, as strictly as its API server does, and prints
// each object as a line of JSON. Unknown fields, fields that are given twice and wrong types are errors.
package main

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	strict "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

func decode(document string) error {
	text, err := yaml.YAMLToJSONStrict([]byte(document))
	if err != nil {
		return err
	}
	var head struct {
		APIVersion string `json:"apiVersion"`
		Kind       string `json:"kind"`
	}
	if err := json.Unmarshal(text, &head); err != nil {
		return err
	}
	object, isKnown := map[string]any{
		"apps/v1 StatefulSet":                &apps.StatefulSet{},
		"batch/v1 CronJob":                   &batch.CronJob{},
		"networking.k8s.io/v1 NetworkPolicy": &networking.NetworkPolicy{},
		"policy/v1 PodDisruptionBudget":      &policy.PodDisruptionBudget{},
		"v1 Pod":                             &core.Pod{},
		"v1 Service":                         &core.Service{},
	}[head.APIVersion+" "+head.Kind]
	if !isKnown {
		return fmt.Errorf("unknown kind %s %s", head.APIVersion, head.Kind)
	}
	problems, err := strict.UnmarshalStrict(text, object)
	if err := errors.Join(append(problems, err)...); err != nil {
		return err
	}
	return json.MarshalEncode(jsontext.NewEncoder(os.Stdout), object)
}

func main() {
	text, err := io.ReadAll(os.Stdin)
	for document := range strings.SplitSeq(string(text), "\n---\n") {
		err = errors.Join(err, decode(document))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
