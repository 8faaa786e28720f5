//go:build long

// Package deploys_test changes a healthy cluster in the ways that the manual describes, and checks that its work is unaffected.
//
//	go test -tags long -v ./integration_test/deploys
//
// rolling_test.go replaces processes under load, and embedded_test.go their servers too. fleet_test.go runs the processes,
// service_test.go is their program, and ledger_test.go judges the result.
// token_test.go adds a first token to embedded servers.
package deploys_test

import (
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

const clusterName = "shop"

func TestMain(m *testing.M) {
	natstest.AsRole(runService)
	natstest.Long(map[string]string{"deploys": "20"})
	natstest.Main(m)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
