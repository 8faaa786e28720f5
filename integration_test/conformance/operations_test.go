package conformance

import (
	"context"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
)

// exception lets a row fail although its deadline has not passed. It never permits a verdict.
type exception struct {
	errs   []error // nil permits any error
	reason string
}

func (e exception) covers(err error) bool {
	return e.errs == nil || slices.ContainsFunc(e.errs, func(target error) bool { return errors.Is(err, target) })
}

var (
	healthCheck    = exception{nil, "a health check reports the trouble"}
	lostCall       = exception{[]error{cluster.ErrUnknown}, "a call is not repeated after an unknown outcome"}
	oneRound       = exception{[]error{cluster.ErrUnknown, cluster.ErrNotDelivered}, "each node is called once"}
	boundedWait    = exception{[]error{context.DeadlineExceeded}, "it gives NATS one second more than the caller's wait"}
	lostConnection = exception{[]error{nats.ErrDisconnected}, "Leave gives up if the connection is lost and it has nothing to confirm"}
)

// exceptions lists the rows whose documentation says that they do not wait for the end of a trouble.
var exceptions = map[string]exception{
	"cluster.Node.Check":        healthCheck,
	"kvregistry.Registry.Check": healthCheck,
	"cluster.Call":              lostCall,
	"cluster.Node.CallRaw":      lostCall,
	"cluster.Gather":            oneRound,
	"cluster.Node.GatherRaw":    oneRound,
	"cluster.Node.Overview":     {[]error{errOmitted}, "it reports the nodes that do not respond within a second as silent"},
	"cluster.Node.History":      {[]error{errOmitted}, "it omits the nodes that do not respond within a second"},
	"cluster.Node.Leave":        lostConnection,
	"cluster.Node.Run":          lostConnection,

	"cluster.Node.PauseKind with a worker": {[]error{cluster.ErrUnconfirmed}, "it reports the nodes that have not confirmed it"},

	"cluster.Node.Lock without waiting":           boundedWait,
	"cluster.Node.Lock of a half-taken semaphore": boundedWait,
	"kvregistry.Registry.TryLock":                 boundedWait,
}

// withoutRow gives the reason for each operation that the table leaves out.
var withoutRow = map[string]string{
	"cluster.ListenAndServe":            "it serves HTTP, and makes no request to NATS",
	"cluster.HTTPServer.ListenAndServe": "it serves HTTP, and makes no request to NATS",

	"kvregistry.Registry.Campaign":             "it is Lock with another name, and the rows of Lead and Spread use it",
	"kvregistry.Registry.FindTaskHolder":       "it is Holder with another name",
	"kvregistry.Registry.ListRecords":          "it makes one attempt, which the router repeats: see the row of PauseKind",
	"kvregistry.Registry.ReadRecord":           "it makes one attempt, after whose failure no consumer is deleted",
	"kvregistry.Registry.Recheck":              "it is Check without a write",
	"kvregistry.Registry.StopTerms":            "it is a step of Leave",
	"kvregistry.Registry.OutlastSilentHolders": "it is a step of Leave",
	"kvregistry.Registry.OutliveTerm":          "it makes no request to NATS",
}

func TestEveryOperationHasARow(t *testing.T) {
	declared := listOperations(t, "cluster/*.go", "kvregistry/*.go", "state/*.go", "jobs/*.go",
		"routing/deadletters.go") // cluster.DeadLetters is an alias.

	covered := slices.Collect(maps.Keys(withoutRow))
	for _, op := range operations {
		covered = append(covered, strings.Fields(op.name)[0])
	}

	for _, name := range declared {
		if !slices.Contains(covered, name) {
			t.Errorf("%s takes a context, so it needs a row in operations or a reason in withoutRow", name)
		}
	}
	for _, name := range covered {
		if !slices.Contains(declared, name) {
			t.Errorf("%s is listed, but is no exported function that takes a context", name)
		}
	}
	for name, e := range exceptions {
		hasRow := slices.ContainsFunc(operations, func(op operation) bool { return op.name == name })
		if !hasRow || e.reason == "" {
			t.Errorf("the exception for %s needs a row and a reason", name)
		}
	}
}

// listOperations returns the exported functions and methods that take a context, from the files that match the patterns.
func listOperations(t *testing.T, patterns ...string) (names []string) {
	t.Helper()
	for _, pattern := range patterns {
		files, _ := filepath.Glob(filepath.Join("..", "..", pattern))
		for _, name := range files {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, listOperationsOf(file)...)
		}
	}
	return names
}

func listOperationsOf(file *ast.File) (names []string) {
	isContext := func(param *ast.Field) bool { return types.ExprString(param.Type) == "context.Context" }
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || !f.Name.IsExported() || !slices.ContainsFunc(f.Type.Params.List, isContext) {
			continue
		}

		name := f.Name.Name
		if f.Recv != nil {
			receiver, _, _ := strings.Cut(types.ExprString(f.Recv.List[0].Type), "[")
			name = strings.TrimPrefix(receiver, "*") + "." + name
		}
		if ast.IsExported(name) {
			names = append(names, file.Name.Name+"."+name)
		}
	}
	return names
}
