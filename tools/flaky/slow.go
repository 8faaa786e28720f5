package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// runSlow runs those tests in each directory that -long can affect. The gate has run the others.
func runSlow(args []string, out, report io.Writer) error {
	dirs, flags := splitArgs(args)
	var errs []error
	for _, dir := range dirs {
		pattern, err := selectSlowTests(dir)
		if err == nil {
			err = run(slices.Concat([]string{dir, "-long", "-run=" + pattern}, flags), out, report)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", dir, err))
		}
	}
	return errors.Join(errs...)
}

// selectSlowTests returns a -run pattern for the tests in dir that can reach natstest.Slow or natstest.Long. It follows
// names without resolving them, so it may select too many tests, but not too few.
func selectSlowTests(dir string) (string, error) {
	users, err := indexNames(dir)
	if err != nil {
		return "", err
	}
	reached := map[string]bool{}
	for queue := []string{"Slow", "Long"}; len(queue) > 0; queue = queue[1:] {
		for _, user := range users[queue[0]] {
			if !reached[user] {
				reached[user] = true
				queue = append(queue, user)
			}
		}
	}
	if reached["TestMain"] || reached["init"] {
		return ".", nil
	}
	maps.DeleteFunc(reached, func(name string, _ bool) bool {
		return !strings.HasPrefix(name, "Test") && !strings.HasPrefix(name, "Fuzz")
	})
	if len(reached) == 0 {
		return "", errors.New("no test reaches natstest.Slow")
	}
	return "^(" + strings.Join(slices.Sorted(maps.Keys(reached)), "|") + ")$", nil
}

// indexNames maps each identifier in the test files of dir to the functions, methods and variables that mention it.
func indexNames(dir string) (map[string][]string, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	users := map[string][]string{}
	add := func(user *ast.Ident, declaration ast.Node) {
		for n := range ast.Preorder(declaration) {
			if id, ok := n.(*ast.Ident); ok && id != user && user.Name != "_" {
				users[id.Name] = append(users[id.Name], user.Name)
			}
		}
	}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				add(n.Name, n)
				return false
			case *ast.ValueSpec:
				for _, name := range n.Names {
					add(name, n)
				}
				return false
			}
			return true
		})
	}
	return users, nil
}
