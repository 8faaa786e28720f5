// Command catga inspects and operates a Catga cluster: it reports health, manages jobs and messages, and runs NATS
// servers. Run "catga help" for the commands, or see docs/reference/cli.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cmd/catga/internal/demo"
	"github.com/catga/catga-go/internal/setting"
)

// Exit codes. Scripts and monitors depend on them.
const (
	exitFound   = 1 // status or doctor found a problem, or the demo lost a message
	exitFailed  = 2 // invalid usage, or the operation failed
	exitOffline = 3 // NATS is unreachable or has no quorum, or the cluster does not exist
)

// exitError sets the exit code. If reason is nil, the command has already printed everything.
type exitError struct {
	code   int
	reason error
}

func (e *exitError) Error() string { return fmt.Sprint(e.reason) }
func (e *exitError) Unwrap() error { return e.reason }

// errFound is returned by a command that has reported a problem with the cluster.
var errFound = &exitError{code: exitFound}

// errOutage is returned by a command that has reported why NATS does not serve the cluster.
var errOutage = &exitError{code: exitOffline}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// Restore the default handling, so that a second signal terminates the program even while it is reading input.
	context.AfterFunc(ctx, stop)
	if len(os.Args) == 4 && os.Args[1] == demo.NodeCommand {
		if err := demo.Node(ctx, os.Args[2], os.Args[3]); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", os.Args[3], err)
			os.Exit(1)
		}
		return
	}
	cobra.EnableCommandSorting = false // list commands in the order in which they are added
	os.Exit(run(ctx, newRoot(), os.Args[1:]))
}

// packagePrefix matches the package name at the start of an error, which means nothing to a CLI user.
var packagePrefix = regexp.MustCompile(`^(cluster|embedded|admin): `)

// run executes the command given by args and returns the exit code.
func run(ctx context.Context, root *cobra.Command, args []string) int {
	root.SetArgs(args)
	out := &checkedWriter{w: root.OutOrStdout()}
	root.SetOut(out)
	err := root.ExecuteContext(ctx)
	if out.err != nil && (err == nil || errors.Is(err, errFound)) {
		err = fmt.Errorf("cannot write the output: %w", out.err)
	}
	if err == nil {
		return 0
	}
	code := exitFailed
	if e, ok := errors.AsType[*exitError](err); ok {
		code = e.code
		if e.reason == nil {
			return code
		}
	}
	p := newPrinter(root.ErrOrStderr())
	text := packagePrefix.ReplaceAllString(shortenError(err.Error()), "")
	p.printText("catga: "+text, p.plain) // sanitized, as it may quote a handler
	return code
}

// shortenError omits the middle of a long error, which usually quotes an argument. The advice at its end is kept.
func shortenError(text string) string {
	const keep = 2 << 10 // bytes at either end
	if len(text) <= 2*keep {
		return text
	}
	return fmt.Sprintf("%s ... (%d bytes omitted) ... %s",
		strings.ToValidUTF8(text[:keep], ""), len(text)-2*keep, strings.ToValidUTF8(text[len(text)-keep:], ""))
}

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use: "catga", Short: "Inspect and operate a Catga cluster",
		Long: `Inspect and operate a Catga cluster. Start with "catga status", or with "catga demo" if you have no cluster yet.

catga observes the cluster without joining it. It connects to the first of: --server, $NATS_URL, the context named by
--context or $NATS_CONTEXT, the selected context of the nats command, 127.0.0.1:4222.

These flags and variables also work as they do for the nats command:
  --user ($NATS_USER)       --password ($NATS_PASSWORD)   --token ($NATS_TOKEN)
  --nkey ($NATS_NKEY)       --jwt ($NATS_JWT)             --seed ($NATS_SEED)
  --tlscert ($NATS_CERT)    --tlskey ($NATS_KEY)          --tlsca ($NATS_CA)
  --tlsfirst                --inbox-prefix                --socks-proxy ($NATS_SOCKS_PROXY)
  --no-context              --timeout ($NATS_TIMEOUT)

--timeout applies to each step of connecting (default 5s) and, if it is set, to "catga call". Contexts are read from
$XDG_CONFIG_HOME/nats or ~/.config/nats. --context and $NATS_URL must not name different servers. A login from a flag
or variable replaces that of the context. With $CATGA_PEERS, the only cluster on the server takes precedence over
$CATGA_CLUSTER.

Durations also accept d and w, except for "catga serve", and follow the clock of the NATS server. An empty target or
connection flag is an error, and so is an empty filter of a command that changes something, so that an unset shell
variable cannot widen its effect. An empty environment variable counts as unset, and quotes and whitespace around its
value are removed, except from logins and secrets.

Exit codes: 0 success; 1 status or doctor found a problem; 2 invalid usage, or the operation failed; 3 NATS is
unreachable or has no quorum, or the cluster does not exist.`,
		Example: `  catga status                       # check the health of the cluster
  catga doctor                       # diagnose problems and suggest fixes
  catga work -o json                 # print JSON for scripts
  source <(catga completion bash)    # enable completion of kinds, nodes and groups`,
		SilenceUsage: true, SilenceErrors: true, Version: buildVersion(),
		PersistentPreRunE: func(*cobra.Command, []string) error { return setting.CheckVariableNames() },
	}
	t := &target{}
	t.addFlags(root)
	add := func(id, title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: id, Title: title})
		for _, c := range commands {
			c.GroupID = id
			addUsageToErrors(c)
			root.AddCommand(c)
		}
	}
	add("see", "Inspect:",
		newStatus(t), newDoctor(t), newTop(t), newNodes(t), newWork(t), newLimits(t), newOwners(t), newEvents(t),
		newTopics(t), newPresence(t), newServers(t), newUI(t))
	add("repair", "Manage:", newJobs(t), newQueue(t), newDead(t), newGroups(t), newSchedules(t), newState(t),
		newStreams(t), newPause(t, "pause"), newPause(t, "resume"), newRetire(t))
	add("messages", "Messages:", newSend(t), newPublish(t), newCall(t))
	add("run", "Servers and tools:",
		newDemo(), newServe(t), newBackup(t), newRestore(t), newReplicate(t), newRemove(t), newPermissions(t),
		newVersion(t))
	root.SetHelpCommandGroupID("run")
	root.SetCompletionCommandGroupID("run")
	return root
}
