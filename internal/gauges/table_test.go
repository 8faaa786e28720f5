package gauges

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A sample with a misspelled name would silently be left out.
func TestEachMetricIsComputedAndDocumented(t *testing.T) {
	computed := map[string]bool{CountFindings(nil).Name: true}
	for _, call := range regexp.MustCompile(`r\.add\("([^"]+)"`).FindAllStringSubmatch(readFile(t, "samples.go"), -1) {
		computed[call[1]] = true
	}
	manual := readFile(t, "../../docs/reference/metrics.md")
	for _, m := range All() {
		if !computed[m.Name] {
			t.Errorf("%s has no samples", m.Name)
		}
		delete(computed, m.Name)
		row := regexp.MustCompile("(?m)^\\| `" + m.Prometheus + "[{`].*").FindString(manual)
		if !strings.Contains(row, "`"+m.Name+"`") {
			t.Errorf("docs/reference/metrics.md has no row for %s and %s", m.Prometheus, m.Name)
		}
	}
	for name := range computed {
		t.Errorf("%s is not in the table", name)
	}
}
