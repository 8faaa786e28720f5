//go:build rules

package rules

import (
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestLimitsMatchTheCode checks every number on two pages against the constant that limitSources names for it.
func TestLimitsMatchTheCode(t *testing.T) {
	pages := read(t, "docs/limits.md") + read(t, "docs/internals/constants.md")
	for _, problem := range checkLimits(pages, limitSources, linkedCode(t)) {
		t.Errorf("docs/limits.md or docs/internals/constants.md: %s", problem)
	}
}

// checkLimits compares the numbers in each table row of a page, in order, with the sources for the row's first cell.
func checkLimits(page string, sources map[string][]string, code *typed) (problems []string) {
	packages, unused := code.packagesByPath(), maps.Clone(sources)
	lines := strings.Split(page, "\n")
	isRule := func(i int) bool { return i < len(lines) && strings.HasPrefix(lines[i], "|---") }
	for i, line := range lines {
		cells, isRow := strings.CutPrefix(line, "| ")
		label, _, _ := strings.Cut(cells, " |")
		stated := parseQuantities(line)
		switch {
		case !isRow || isRule(i+1):
			if len(stated) > 0 {
				problems = append(problems, fmt.Sprintf("%q has a number outside a row, where nothing checks it", line))
			}
		case len(unused[label]) == 0:
			problems = append(problems, fmt.Sprintf("%q appears twice, or has no entry in limitSources", label))
		case len(stated) != len(unused[label]):
			problems = append(problems, fmt.Sprintf("%q has %d numbers and %d sources", label, len(stated), len(unused[label])))
		default:
			for j, source := range unused[label] {
				if err := stated[j].compareWith(source, packages); err != nil {
					problems = append(problems, fmt.Sprintf("%q: %v", label, err))
				}
			}
		}
		delete(unused, label)
	}
	for _, label := range slices.Sorted(maps.Keys(unused)) {
		problems = append(problems, fmt.Sprintf("the row %q is missing: restore it, or take it off limitSources", label))
	}
	return problems
}

// quantity is a number on the page, in bytes, nanoseconds or percent if it has a unit. The value of "1/n" is n.
type quantity struct {
	text  string
	value float64
}

var (
	codeOrLinkTarget = regexp.MustCompile("`[^`]*`|\\]\\([^)]*\\)")
	quantityPattern  = regexp.MustCompile(`(?:1/)?(\d+(?:,\d{3})*(?:\.\d+)?)(?: (%|(?:[KMG]iB|ms|s|min|hour|day)(?:s?\b)))?`)

	unitFactors = map[string]float64{
		"": 1, "%": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30,
		"ms": float64(time.Millisecond), "s": float64(time.Second), "min": float64(time.Minute),
		"hour": float64(time.Hour), "hours": float64(time.Hour), "day": float64(24 * time.Hour), "days": float64(24 * time.Hour),
	}
)

func parseQuantities(line string) (all []quantity) {
	for _, m := range quantityPattern.FindAllStringSubmatch(codeOrLinkTarget.ReplaceAllString(line, ""), -1) {
		number, _ := strconv.ParseFloat(strings.ReplaceAll(m[1], ",", ""), 64) // The pattern admits only numbers.
		all = append(all, quantity{m[0], number * unitFactors[m[2]]})
	}
	return all
}

// compareWith evaluates a source of the form "package:constant expression". The page may round a percentage.
func (q quantity) compareWith(source string, packages map[string]*types.Package) error {
	path, expr, _ := strings.Cut(source, ":")
	if packages[path] == nil {
		return fmt.Errorf("%s: no such package", source)
	}
	result, err := types.Eval(fset, packages[path], token.NoPos, expr)
	if err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}
	if result.Value == nil {
		return fmt.Errorf("%s is not a constant", source)
	}
	actual, _ := constant.Float64Val(constant.ToFloat(result.Value))
	if actual != q.value && (!strings.HasSuffix(q.text, "%") || math.Round(actual) != q.value) {
		return fmt.Errorf("the page says %s, but %s is %s", q.text, source, result.Value)
	}
	return nil
}

// packagesByPath returns the checked packages by directory, and the other modules' packages that they import by path.
func (code *typed) packagesByPath() map[string]*types.Package {
	packages := map[string]*types.Package{}
	for _, object := range code.info.Defs {
		if object == nil || object.Pkg() == nil {
			continue
		}
		if dir := strings.TrimPrefix(object.Pkg().Path(), module+"/"); packages[dir] == nil {
			packages[dir] = object.Pkg()
			for _, imported := range object.Pkg().Imports() {
				if !strings.HasPrefix(imported.Path(), module) {
					packages[imported.Path()] = imported
				}
			}
		}
	}
	return packages
}

func TestWrongLimitsAreFound(t *testing.T) {
	code := parseSample(t, nil, `const size, wait, share = 2 << 20, 1_500_000_000, 90.6; var count = 3`)
	const head = "| What | Value |\n|---|---|\n"
	for _, c := range []struct {
		page    string
		sources []string
		want    string
	}{
		{"| A | 2 MiB after 1.5 s, from 91 % |", []string{"p:size", "p:wait", "p:share"}, ""},
		{"| A | 2,048 KiB, `v2` or [1/2](a1.md) |", []string{"p:size", "p:size >> 20"}, ""},
		{"| A | 3 MiB |", []string{"p:size"}, "the page says 3 MiB"},
		{"| A | 1.5 ms |", []string{"p:wait"}, "the page says 1.5 ms"},
		{"| A | 90 % |", []string{"p:share"}, "the page says 90 %"},
		{"| A | 2 MiB or 1 s |", []string{"p:size"}, "2 numbers and 1 sources"},
		{"| A | 2 MiB |\n| B | none |", []string{"p:size"}, "has no entry"},
		{"| A | 2 MiB |\n| A | 2 MiB |", []string{"p:size"}, "appears twice"},
		{"| A | 2 MiB |\n\nIt takes 3 s.", []string{"p:size"}, "outside a row"},
		{"", []string{"p:size"}, "is missing"},
		{"| A | 2 MiB |", []string{"p:renamed"}, "undefined"},
		{"| A | 2 MiB |", []string{"q:size"}, "no such package"},
		{"| A | 3 |", []string{"p:count"}, "not a constant"},
	} {
		got := strings.Join(checkLimits(head+c.page, map[string][]string{"A": c.sources}, code), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q: got %q, want %q", c.page, got, c.want)
		}
	}
}
