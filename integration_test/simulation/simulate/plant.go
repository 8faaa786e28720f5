package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
)

// envBug names the planted bug that is active in a worker.
const envBug = "SIMULATION_BUG"

// bug is a deliberate fault that exists only in an overlay. It names a function rather than a file or a line, so that it
// survives most refactoring.
type bug struct {
	name     string
	feature  string // the part of Catga that it breaks
	features string // what the seeds need to reach it
	program  string // instead of features: a case in testdata, which runs with one interleaving after another

	under    string // a directory of the repository, with its subdirectories
	function string // "name" or "Type.name"; it must be unique there
	// old is a text that occurs once in the function, and new replaces it. In new, $0 stands for old, and $on is true
	// if the bug is active. If old is empty, new is inserted before the first statement.
	old, new string
}

// plant adds the bug to an overlay.
func (b bug) plant(files overlay, root string) error {
	found, err := findFunction(files, filepath.Join(root, b.under), b.function)
	if err != nil {
		return b.explain(err)
	}
	body := found.text[found.begin:found.end]
	change := strings.NewReplacer("$0", b.old, "$on", fmt.Sprintf("(plantedBug == %q)", b.name)).Replace(b.new)
	switch matches := strings.Count(body, b.old); {
	case b.old == "":
		body = change + ";" + body
	case matches == 1:
		body = strings.Replace(body, b.old, change, 1)
	default:
		return b.explain(fmt.Errorf("%s in %s contains %q %d times instead of once", b.function, found.path, b.old, matches))
	}
	files[found.path] = found.text[:found.begin] + body + found.text[found.end:]
	files[filepath.Join(filepath.Dir(found.path), "planted_bug.go")] = fmt.Sprintf(
		"package %s\n\nimport \"os\"\n\nvar plantedBug = os.Getenv(%q)\n", found.pkg, envBug)
	return nil
}

func (b bug) explain(err error) error {
	return fmt.Errorf("the planted bug %s no longer applies: %w: adapt it in integration_test/simulation/simulate/bugs.go",
		b.name, err)
}

// location is where the statements of a function are in the text of a file.
type location struct {
	path, pkg, text string
	begin, end      int
}

func findFunction(files overlay, dir, function string) (location, error) {
	var found []location
	name := function[strings.IndexByte(function, '.')+1:]
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := files.read(path)
		if err != nil {
			return err
		}
		if !strings.Contains(text, " "+name+"(") && !strings.Contains(text, " "+name+"[") {
			return nil // Parsing every file for every bug would take seconds.
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, path, text, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && fn.Body != nil && qualifyName(fn) == function {
				begin := positions.Position(fn.Body.Lbrace).Offset + len("{")
				end := positions.Position(fn.Body.Rbrace).Offset
				found = append(found, location{path, file.Name.Name, text, begin, end})
			}
		}
		return nil
	})
	if err != nil {
		return location{}, err
	}
	if len(found) != 1 {
		return location{}, fmt.Errorf("%s has %d functions named %s instead of one", dir, len(found), function)
	}
	return found[0], nil
}

// qualifyName returns the name of a function, or "Type.name" for a method.
func qualifyName(fn *ast.FuncDecl) string {
	if fn.Recv == nil {
		return fn.Name.Name
	}
	var receiver string
	ast.Inspect(fn.Recv.List[0].Type, func(n ast.Node) bool {
		if id, ok := n.(*ast.Ident); ok && receiver == "" { // Type parameters follow the name.
			receiver = id.Name
		}
		return true
	})
	return receiver + "." + fn.Name.Name
}
