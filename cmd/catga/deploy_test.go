package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The files in deploy set only variables that catga serve and examples/orders read.
func TestVariablesOfDeploymentsExist(t *testing.T) {
	known := catga(t.Context(), "", "serve", "--help").out
	orders, err := os.ReadFile("../../examples/orders/main.go")
	if err != nil {
		t.Fatal(err)
	}
	set := regexp.MustCompile(`(?m)(?:name: |^ +|^Environment=|^)([A-Z][A-Z_]+)(?:,|: |=)`)
	used := map[string]int{}
	err = filepath.WalkDir("../../deploy", func(path string, d fs.DirEntry, err error) error {
		if ext := filepath.Ext(path); err != nil || ext != ".yaml" && ext != ".env" && ext != ".service" {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range set.FindAllStringSubmatch(string(text), -1) {
			name := m[1]
			used[name]++
			switch {
			case strings.HasPrefix(name, "CATGA_"):
				if !strings.Contains(known, "($"+name+")") {
					t.Errorf("%s sets %s, which is no variable of catga serve", path, name)
				}
			case name == "SSL_CERT_DIR", name == "GOMEMLIMIT": // of Go
			case !strings.Contains(string(orders), `os.Getenv("`+name+`")`):
				t.Errorf("%s sets %s, which examples/orders does not read", path, name)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"CATGA_DIR", "CATGA_PEERS", "CATGA_TOKEN", "HTTP_ADDR", "NATS_URL"} {
		if used[name] < 2 {
			t.Errorf("%s is found in %d places", name, used[name])
		}
	}
}
