//go:build rules

package rules

import (
	"go/ast"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// unconfirmedUsers are the functions, by package name, that may take the word of one NATS server, and why.
var unconfirmedUsers = map[string]string{
	"admin.awaitCurrentReplicas":          "it examines the Raft group itself",
	"admin.replicateAll":                  "it lists a whole account, and its updates fail without a quorum",
	"capacity.diagnosis.request":          "it explains why no answer can be confirmed",
	"clock.Sync":                          "it uses only the timestamp of the answer",
	"dashboard.Inspector.readStream":      "it reads sizes for a warning, and package capacity confirms the stream",
	"eventspace.Gate.peek":                "it estimates free space for a write, and a removal follows a confirmed reading",
	"jobs.poller.pollBatch":               "it polls",
	"jobsearch.Search.openWindow":         "the records are read where the index is missing",
	"jobstore.Store.hasOutlivedRetention": "it uses only the timestamp of the answer",
	"keys.Keys.superviseUnserved":         "it polls",
	"keys.batchReader.readAhead":          "a message that it misses is read again",
	"keys.dispatcher.isHalfFull":          "it only sets a pace",
	"msgstore.Store.reserveLaterShare":    "it estimates free space and the server's clock for a write, which needs a quorum",
	"natsconn.checkQuorum":                "it examines the Raft group itself",
	"pace.probeLoad":                      "it only sets a pace",
	"peering.listStreamNames":             "it names streams that have no running server, which therefore cannot be confirmed",
	"provision.ReadReplication":           "it reads configurations for a warning",
	"provision.growingStream.check":       "it estimates free space, and a change of the stream confirms the reading",
	"provision.listNames":                 "the caller that returns a list confirms each stream of the cluster",
	"provision.provisioner.listUnsettled": "the change of a stream confirms the reading, and the next start repeats it",
	"provision.provisioner.lookUp":        "creating a stream that exists changes nothing",
	"provision.provisioner.provisionOnce": "it uses only the error, which is confirmed",
	"provision.requestUpdate":             "it is a write, and checkServers has asked about the other servers",
	"provision.streamExists":              "it polls",
	"queue.Queue.lookForTimers":           "it polls",
	"queue.consumer.shortenDeadlines":     "an old first sequence only widens the range",
	"queue.puller.storeIfBlocking":        "it polls",
	"snapshot.request":                    "it creates a stream, or starts a snapshot that the backup compares with a confirmed state",
	"staging.copier.removeLeftovers":      "a half-restored stream cannot be confirmed, and the restores that follow need a quorum",
	"storage.Admission.measure":           "it estimates free space for a write, which needs a quorum",
	"storage.requestStepDown":             "it is repeated until another server leads",
	"topics.Topics.checkDirectGets":       "it only tests a permission",
	"topics.Topics.pollTopics":            "it polls",
}

// unconfirmedNames matches what returns the answer of one server, or does not tell an uncommitted write from a conflict.
var unconfirmedNames = regexp.MustCompile(`/natsio/read\.Peek|/natsio\.RequestAPI$|/nats\.go\.Conn\)\.JetStream$|` +
	`/jetstream\.(KeyValue\w*\)\.|ErrKey|JSErrCodeStreamWrongLastSequenceConstant|\w+\)\.(` +
	`Stream|Consumer|Info|ListStreams|StreamNames|StreamNameBySubject|ListConsumers|ConsumerNames|` +
	`GetMsg|GetLastMsgForSubject|DeleteMsg|Purge)$)`)

// TestAnswersAreConfirmed checks that the library uses JetStream through the packages read and write, which confirm
// its answers. A single server may be cut off, full or lagging.
func TestAnswersAreConfirmed(t *testing.T) {
	natstest.Heavy(t)
	found := unconfirmedUses(linkedCode(t))
	for _, user := range slices.Sorted(maps.Keys(found)) {
		if unconfirmedUsers[user] == "" {
			t.Errorf("%s uses %s: use write.Publish, or a function of package read that confirms its answer", user, found[user])
		}
	}
	for _, user := range slices.Sorted(maps.Keys(unconfirmedUsers)) {
		if found[user] == "" {
			t.Errorf("%s uses no unconfirmed answer any more: take it off the list", user)
		}
	}
}

// unconfirmedUses returns the functions that use one of unconfirmedNames, or make a request to the JetStream API themselves.
func unconfirmedUses(code *typed) map[string]string {
	found := map[string]string{}
	for _, f := range code.files {
		if slices.Contains([]string{"internal/natsio", "internal/natsio/read", "internal/natsio/write"}, f.dir()) {
			continue
		}
		for _, d := range f.syntax.Decls {
			user := f.syntax.Name.Name + "." + f.funcAt(d.Pos())
			var namesAPI, requests bool
			for n := range ast.Preorder(d) {
				switch n := n.(type) {
				case *ast.BasicLit:
					namesAPI = namesAPI || strings.Contains(n.Value, "$JS.API.")
				case *ast.SelectorExpr:
					name := qualifiedName(code.info.Uses[n.Sel])
					requests = requests || strings.Contains(name, "nats.go.Conn).Request")
					if unconfirmedNames.MatchString(name) {
						found[user] = n.Sel.Name + " at " + at(n.Pos())
					}
				}
			}
			if namesAPI && requests {
				found[user] = "the JetStream API at " + at(d.Pos())
			}
		}
	}
	return found
}

func qualifiedName(o types.Object) string {
	if fn, ok := o.(*types.Func); ok {
		return fn.FullName()
	}
	if o == nil || o.Pkg() == nil {
		return ""
	}
	return o.Pkg().Path() + "." + o.Name()
}
