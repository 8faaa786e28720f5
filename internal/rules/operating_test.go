//go:build rules

package rules

import (
	"errors"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/types"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestOperatingPagesCompile checks the Go blocks of docs/operations.md, docs/embedded.md, docs/backups.md and
// docs/getting-started.md against the current API.
func TestOperatingPagesCompile(t *testing.T) {
	const (
		head = `package p
import ("context"; "crypto/tls"; "crypto/x509"; "log"; "net/http"; "os"; "os/signal"; "syscall"; "time"; "github.com/nats-io/nats.go"
"` + module + `/cluster"; "` + module + `/embedded"; "` + module + `/embedded/admin"; "` + module + `/embedded/failover")
var (_ tls.Config; _ x509.CertPool; _ log.Logger; _ http.Handler; _ = os.Args; _ = signal.Stop; _ syscall.Errno; _ time.Duration; _ nats.Conn; _ admin.Peer; _ = failover.SetElectionTimeout)
var (node *cluster.Node; srv *embedded.Server; nc *nats.Conn; cfg embedded.Config; yourServer nats.InProcessConnProvider)
// OpenTelemetry is no dependency of the project.
type propagator struct { Inject func(context.Context, any); Extract func(context.Context, any) context.Context }
var (otel struct { GetTextMapPropagator func() propagator }; propagation struct { HeaderCarrier func(nats.Header) any })
func _(ctx context.Context) error {
`
		least = 4
	)
	imp := exportData(t, "context", "crypto/tls", "crypto/x509", "log", "net/http", "os", "os/signal", "syscall", "time", "github.com/nats-io/nats.go",
		module+"/cluster", module+"/embedded", module+"/embedded/admin", module+"/embedded/failover")
	block := regexp.MustCompile("(?s)\n```go\n(.*?)\n```")
	found := block.FindAllStringSubmatch(read(t, "docs/operations.md")+read(t, "docs/embedded.md")+read(t, "docs/backups.md")+read(t, "docs/getting-started.md"), -1)
	if len(found) < least {
		t.Errorf("%d programs, want %d at least", len(found), least)
	}
	for _, m := range found {
		if strings.Contains(m[1], "\npackage main\n") { // TestGettingStartedShowsItsProgram covers it.
			continue
		}
		f, err := parser.ParseFile(fset, "", head+m[1]+"\nreturn nil\n}", parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		conf := types.Config{Importer: imp, Error: func(err error) {
			if !strings.Contains(err.Error(), "declared and not used") {
				t.Errorf("%v in\n%s", err, m[1])
			}
		}}
		// The errors went to conf.Error.
		_, _ = conf.Check("p", fset, []*ast.File{f}, nil)
	}
}

// exportData imports the given packages and their dependencies, as the compiler sees them.
func exportData(t *testing.T, packages ...string) types.Importer {
	t.Helper()
	args := []string{"list", "-export", "-deps", "-f", "{{.ImportPath}}\t{{.Export}}"}
	out := goCommand(t, append(args, packages...)...)
	exports := map[string]string{}
	for line := range strings.Lines(out) {
		name, data, _ := strings.Cut(strings.TrimSpace(line), "\t")
		exports[name] = data
	}
	return importer.ForCompiler(fset, "gc", func(p string) (io.ReadCloser, error) {
		if exports[p] == "" {
			return nil, errors.New("no export data of " + p)
		}
		return os.Open(exports[p])
	})
}
