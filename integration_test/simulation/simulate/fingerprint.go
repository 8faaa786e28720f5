package main

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// fingerprinter hashes the code on which the catch of a planted bug depends. It ignores comments, layout, and the file
// in which a declaration is.
type fingerprinter struct {
	root string
	// rules has the elements of the checker's rule tables, by the tokens of their names.
	rules map[string]snippet
	// declarations has the functions, constants and variables of the checker by name, and its methods by ".name".
	declarations map[string][]snippet
}

// snippet is a part of the checker's source.
type snippet struct {
	tokens string
	uses   []string // keys of fingerprinter.declarations, among other names
}

func newFingerprinter(root string) (*fingerprinter, error) {
	paths, err := filepath.Glob(filepath.Join(locateSimulation(root), "*_test.go"))
	if err != nil {
		return nil, err
	}
	f := &fingerprinter{root: root, rules: map[string]snippet{}, declarations: map[string][]snippet{}}
	for _, path := range paths {
		if err := f.addFile(path); err != nil {
			return nil, err
		}
	}
	return f, nil
}

func (f *fingerprinter) addFile(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	cut := func(n ast.Node) snippet {
		return snippet{tokenize(string(text[n.Pos()-file.FileStart : n.End()-file.FileStart])), listUses(n)}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			key := n.Name.Name
			if n.Recv != nil {
				key = "." + key
			}
			f.declarations[key] = append(f.declarations[key], cut(n))
			return false
		case *ast.ValueSpec:
			for _, name := range n.Names {
				f.declarations[name.Name] = append(f.declarations[name.Name], cut(n))
			}
		case *ast.CompositeLit:
			for _, rule := range listRuleLiterals(n) {
				f.rules[cut(rule.Elts[0]).tokens] = cut(rule)
			}
		}
		return true
	})
	return nil
}

// listRuleLiterals returns the elements of a []rule literal, and nothing for any other literal.
func listRuleLiterals(table *ast.CompositeLit) (rules []*ast.CompositeLit) {
	if slice, ok := table.Type.(*ast.ArrayType); !ok || fmt.Sprint(slice.Elt) != "rule" {
		return nil
	}
	for _, element := range table.Elts {
		if rule, ok := element.(*ast.CompositeLit); ok && len(rule.Elts) > 0 {
			rules = append(rules, rule)
		}
	}
	return rules
}

// listUses returns the names that code refers to. Without type information, a field counts as a method of the same name,
// and a local variable as a declaration of the package, so a fingerprint can cover too much but not too little.
func listUses(code ast.Node) (names []string) {
	ast.Inspect(code, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			names = append(append(names, "."+n.Sel.Name), listUses(n.X)...)
			return false
		case *ast.Ident:
			names = append(names, n.Name)
		}
		return true
	})
	return names
}

// tokenize returns Go code without its comments and layout.
func tokenize(code string) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(code)), []byte(code), nil, 0)
	var text strings.Builder
	for {
		switch _, kind, literal := s.Scan(); kind {
		case token.EOF:
			return text.String()
		case token.SEMICOLON, token.COMMA: // Line breaks add these.
		default:
			fmt.Fprintln(&text, kind, literal)
		}
	}
}

// compute returns a hash of a bug's definition, of the function that it changes, and of a rule together with all the
// checker's code that the rule uses.
func (f *fingerprinter) compute(b bug, rule string) (string, error) {
	function, err := findFunction(overlay{}, filepath.Join(f.root, b.under), b.function)
	if err != nil {
		return "", b.explain(err)
	}
	parts := []string{b.features, b.program, tokenize(b.old), tokenize(b.new), tokenize(function.text[function.begin:function.end])}
	parts = append(parts, f.listCode(rule)...)
	return fmt.Sprintf("%.6x", sha256.Sum256(fmt.Appendf(nil, "%q", parts))), nil
}

// findRule returns the rule that reports a violation, whose name can have a suffix.
func (f *fingerprinter) findRule(violation string) (snippet, bool) {
	for name := violation; name != ""; name = name[:max(strings.LastIndex(name, "-"), 0)] {
		literal := tokenize(strconv.Quote(name))
		if rule, ok := f.rules[literal]; ok {
			return rule, true
		}
		for constant, declared := range f.declarations {
			if rule, ok := f.rules[tokenize(constant)]; ok && strings.HasSuffix(declared[0].tokens, literal) {
				return rule, true
			}
		}
	}
	return snippet{}, false
}

// listCode returns the code of a rule, and of the declarations that it uses directly or indirectly. It returns nothing
// for a rule that no longer exists.
func (f *fingerprinter) listCode(violation string) []string {
	rule, ok := f.findRule(violation)
	if !ok {
		return nil
	}
	code := map[string]bool{}
	for pending := []snippet{rule}; len(pending) > 0; pending = pending[1:] {
		if next := pending[0]; !code[next.tokens] {
			code[next.tokens] = true
			for _, name := range next.uses {
				pending = append(pending, f.declarations[name]...)
			}
		}
	}
	return slices.Sorted(maps.Keys(code))
}
