package dashboard

import (
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
)

func TestOldSenderIsReportedOnlyBesideANodeWithoutMail(t *testing.T) {
	worker := cluster.Member{ID: "worker", State: cluster.Online, Kinds: []string{"resize"}, Mail: cluster.MailKeep}
	e := &evidence{members: []cluster.Member{worker}, oldSenders: []string{"old"}}
	if got := skippedMailFindings(e); len(got) != 0 {
		t.Errorf("the findings without MailNone are %v, want none", got)
	}

	e.members[0].Mail = cluster.MailNone
	if got := skippedMailFindings(e); len(got) != 1 || !strings.Contains(got[0].Detail, "on old. Its broadcasts skip worker") {
		t.Errorf("the findings are %v, want one that names both nodes", got)
	}

	e.oldSenders = nil
	if got := skippedMailFindings(e); len(got) != 0 {
		t.Errorf("the findings without an old member are %v, want none", got)
	}
}
