package natstest

import (
	"flag"
	"fmt"
	"os"
	"testing"
)

var long = flag.Bool("long", false, "run the long version of the tests")

// Slow marks a test that takes about ten seconds or longer. It runs only with -long, as in the release check.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() || !*long {
		t.Skip("slow test: run it with -long")
	}
}

// Long makes -long set the given flags of a test package, unless the command line sets them. TestMain calls Long
// before Main.
func Long(values map[string]string) {
	flag.Parse()
	if !*long {
		return
	}
	given := map[string]bool{}
	flag.Visit(func(f *flag.Flag) { given[f.Name] = true })
	for name, value := range values {
		if given[name] {
			continue
		}
		if err := flag.Set(name, value); err != nil {
			fmt.Fprintf(os.Stderr, "natstest: -%s %s: %v\n", name, value, err)
			os.Exit(2)
		}
	}
}
