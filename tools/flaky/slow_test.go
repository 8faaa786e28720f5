package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSlowTestsAreSelected(t *testing.T) {
	for source, want := range map[string]string{
		`func TestA() { natstest.Slow(t) }`:                                         "^(TestA)$",
		`func TestA() { t.Run("x", func() { natstest.Slow(t) }) }`:                  "^(TestA)$",
		`func TestA() { f() }; func f() { g() }; func g() { natstest.Slow(t) }`:     "^(TestA)$",
		`func TestA() { l.soak() }; func (lab) soak() { natstest.Slow(t) }`:         "^(TestA)$",
		`func TestA() { run(cases) }; var cases = []c{{mark: natstest.Slow}}`:       "^(TestA)$",
		`func TestB() { f() }; func TestA() { f() }; func f() { natstest.Slow(t) }`: "^(TestA|TestB)$",
		`func TestMain() { natstest.Long(nil) }`:                                    ".",
		`func unused() { natstest.Slow(t) }`:                                        "",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "p_test.go"), []byte("package p; func TestQuick() {}; "+source), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := selectSlowTests(dir); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v, want %q", source, got, err, want)
		}
	}
}
