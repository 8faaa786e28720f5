//go:build rules

package rules

import (
	"go/ast"
	"iter"
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// corePublishers are the functions, by package name, that publish to subjects which no stream stores, and what they send.
var corePublishers = map[string]string{
	"buckets.Store.Announce":           "a ticket",
	"buckets.Store.Unlock":             "a notice",
	"groups.dispatcher.acknowledge":    "an ack",
	"groupstate.Store.Notify":          "a notice",
	"instance.Instance.linger":         "a notice",
	"kvregistry.Registry.openLifeline": "a notice",
	"msgstore.Store.SetPaused":         "a notice",
	"presence.Directory.sendBatch":     "changes of a directory",
	"queue.Queue.announceStop":         "a notice",
	"queue.consumer.announce":          "a notice",
	"queue.consumer.sendVerdict":       "an ack",
	"queue.puller.handleTouch":         "a reply",
	"queue.Queue.prepareTimers":        "a notice",
	"queue.consumer.shortenDeadlines":  "negative acks and a notice",
	"queue.consumer.requestRelease":    "a notice",
	"request.Caller.abandon":           "a status query",
	"queue.puller.stopPulling":         "a notice",
	"request.Caller.awaitReply":        "a status query",
	"request.Caller.publish":           "a call",
	"request.Server.sendReply":         "a reply",
	"snapshot.Receive":                 "flow control",
	"sqltx.DB.announceRows":            "a notice",
}

var (
	streamPublish = regexp.MustCompile(`/jetstream\.\w+\)\.Publish`)
	corePublish   = regexp.MustCompile(`/nats\.go\.Conn\)\.Publish(Msg)?$`)
)

// TestWritesGoThroughPackageWrite keeps a write from bypassing the hold of a backup, or believing a rival leader.
func TestWritesGoThroughPackageWrite(t *testing.T) {
	natstest.Heavy(t)
	code := linkedCode(t)
	unused := maps.Clone(corePublishers)
	for f, n := range listSelectors(code, "internal/natsio", "internal/natsio/read", "internal/natsio/write") {
		user := f.syntax.Name.Name + "." + f.funcAt(n.Pos())
		switch name := qualifiedName(code.info.Uses[n.Sel]); {
		case corePublish.MatchString(name) && corePublishers[user] != "":
			delete(unused, user)
		case corePublish.MatchString(name), streamPublish.MatchString(name):
			t.Errorf("%s uses %s at %s: use package write if a stream stores the message", user, n.Sel.Name, at(n.Pos()))
		}
	}
	for user := range unused {
		t.Errorf("%s publishes nothing any more: take it off the list", user)
	}
}

// listSelectors yields the selector expressions outside some directories.
func listSelectors(code *typed, except ...string) iter.Seq2[*file, *ast.SelectorExpr] {
	return func(yield func(*file, *ast.SelectorExpr) bool) {
		for _, f := range code.files {
			if slices.Contains(except, f.dir()) {
				continue
			}
			for n := range ast.Preorder(f.syntax) {
				if n, ok := n.(*ast.SelectorExpr); ok && !yield(f, n) {
					return
				}
			}
		}
	}
}
