//go:build rules

package rules

import (
	"go/ast"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestAliasesShowTheirDeclaration checks the doc comment of every public type that is declared in terms of a type from
// another package of this module. go doc shows neither the fields nor the methods of such a type, so its comment must
// link to the real type. If that is internal, the comment must also repeat the declaration in a code block. This test keeps
// every such copy accurate.
func TestAliasesShowTheirDeclaration(t *testing.T) {
	checked := 0
	for _, f := range files() {
		if f.test() || f.main() || slices.Contains(strings.Split(f.dir(), "/"), "internal") {
			continue
		}
		for _, decl := range typeDecls(f) {
			real, ok := decl.referent()
			if !ok || !decl.spec.Name.IsExported() {
				continue
			}
			checked++
			name, where := decl.spec.Name.Name, at(decl.spec.Pos())
			if link := "[" + types.ExprString(genericBase(decl.spec.Type)) + "]"; !strings.Contains(decl.doc, link) {
				t.Errorf("%s: the comment of %s does not link to %s", where, name, link)
			}
			got, want := documentedAPI(name, decl.doc), decl.hiddenAPI()
			isHidden := strings.Contains(real.file.dir(), "internal") && f.dir() != "routing" // Programs do not import routing.
			isCopied := strings.Contains(decl.doc, "\ttype "+name)
			if (isHidden || isCopied) && !slices.Equal(got, want) {
				t.Errorf("%s: the code block in the comment of %s declares\n\t%s\nbut the real type has\n\t%s",
					where, name, strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
			}
		}
	}
	if checked == 0 {
		t.Error("found no aliases to check")
	}
}

// typeDecl is a top-level type declaration and its doc comment.
type typeDecl struct {
	file *file
	spec *ast.TypeSpec
	doc  string
}

func typeDecls(f *file) []typeDecl {
	var decls []typeDecl
	for _, d := range f.syntax.Decls {
		gen, ok := d.(*ast.GenDecl)
		if !ok || gen.Tok != token.TYPE {
			continue
		}
		for _, spec := range gen.Specs {
			spec := spec.(*ast.TypeSpec)
			doc := spec.Doc
			if !gen.Lparen.IsValid() {
				doc = gen.Doc
			}
			decls = append(decls, typeDecl{f, spec, doc.Text()})
		}
	}
	return decls
}

// referent returns the declaration of T if d has the form "type X = pkg.T" or "type X pkg.T" and pkg is in this module.
func (d typeDecl) referent() (typeDecl, bool) {
	sel, ok := genericBase(d.spec.Type).(*ast.SelectorExpr)
	if !ok {
		return typeDecl{}, false
	}
	for _, f := range files() {
		if f.test() || d.file.imported(path.Join(module, f.dir())) != types.ExprString(sel.X) {
			continue
		}
		for _, decl := range typeDecls(f) {
			if decl.spec.Name.Name == sel.Sel.Name {
				return decl, true
			}
		}
	}
	return typeDecl{}, false
}

// hiddenAPI describes the parts of d that go doc does not show: its underlying type and, for an alias, its methods.
func (d typeDecl) hiddenAPI() []string {
	var methods []string
	for isAlias := d.spec.Assign.IsValid(); ; {
		next, ok := d.referent()
		if !ok {
			return append(describeType(d.spec.Type), methods...)
		}
		if d = next; isAlias && !d.spec.Assign.IsValid() {
			var decls []ast.Decl
			for _, f := range files() {
				if !f.test() && f.dir() == d.file.dir() {
					decls = append(decls, f.syntax.Decls...)
				}
			}
			isAlias, methods = false, describeMethods(d.spec.Name.Name, decls)
		}
	}
}

// documentedAPI describes the code block of doc that declares the named type, in the same form as hiddenAPI.
func documentedAPI(name, doc string) []string {
	for _, block := range new(comment.Parser).Parse(doc).Content {
		code, ok := block.(*comment.Code)
		if !ok {
			continue
		}
		syntax, err := parser.ParseFile(token.NewFileSet(), "", "package p\n"+code.Text, parser.SkipObjectResolution)
		if err != nil {
			continue // Usage examples consist of statements.
		}
		for _, decl := range typeDecls(&file{syntax: syntax}) {
			if decl.spec.Name.Name == name {
				return append(describeType(decl.spec.Type), describeMethods(name, syntax.Decls)...)
			}
		}
	}
	return nil
}

// describeType returns a line for the sort of type, and one for each exported field or interface method.
func describeType(expr ast.Expr) []string {
	var lines []string
	var members []*ast.Field
	switch expr := expr.(type) {
	case *ast.StructType:
		lines, members = []string{"struct"}, expr.Fields.List
	case *ast.InterfaceType:
		lines, members = []string{"interface"}, expr.Methods.List
	default:
		return []string{typeString(expr)}
	}
	for _, member := range members {
		if embedded := typeString(member.Type); member.Names == nil && ast.IsExported(strings.TrimPrefix(embedded, "*")) {
			lines = append(lines, embedded)
		}
		for _, name := range member.Names {
			if name.IsExported() {
				lines = append(lines, name.Name+" "+typeString(member.Type))
			}
		}
	}
	return lines
}

// describeMethods returns a line for each exported method of the named type, sorted.
func describeMethods(typeName string, decls []ast.Decl) []string {
	var lines []string
	for _, d := range decls {
		if fn, ok := d.(*ast.FuncDecl); ok && fn.Name.IsExported() && receiver(fn) == typeName {
			lines = append(lines, "method "+fn.Name.Name+" "+typeString(fn.Type))
		}
	}
	slices.Sort(lines)
	return lines
}

var packageQualifier = regexp.MustCompile(`\b[a-z]\w*\.([A-Z])`)

// typeString formats a type without package qualifiers and parameter names, which a comment may choose freely.
func typeString(expr ast.Expr) string {
	fn, ok := expr.(*ast.FuncType)
	if !ok {
		return packageQualifier.ReplaceAllString(types.ExprString(expr), "$1")
	}
	signature := []string{"func"}
	for _, list := range []*ast.FieldList{fn.Params, fn.Results} {
		if list == nil {
			continue
		}
		var each []string
		for _, field := range list.List {
			each = append(each, slices.Repeat([]string{typeString(field.Type)}, max(len(field.Names), 1))...)
		}
		signature = append(signature, "("+strings.Join(each, ", ")+")")
	}
	return strings.Join(signature, "")
}

// genericBase returns T for an instantiation T[A], and otherwise expr.
func genericBase(expr ast.Expr) ast.Expr {
	switch expr := expr.(type) {
	case *ast.IndexExpr:
		return expr.X
	case *ast.IndexListExpr:
		return expr.X
	}
	return expr
}
