package staging

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded/internal/backup"
)

func TestRestorePlans(t *testing.T) {
	at := func(day int, lineage backup.Lineage) []backup.Summary {
		return []backup.Summary{{Dir: fmt.Sprint(lineage, day), Began: time.Unix(int64(day)*86400, 0), Lineage: lineage}}
	}
	receiver := func(own inventory) peerState {
		return peerState{role: roleReceiver, hasRestoreFrom: true, inventory: &own}
	}
	withData := func(p peerState) peerState { p.hasData = true; return p }
	empty, offering := receiver(inventory{}), receiver(inventory{Backups: at(1, "a")})
	restoring := withData(receiver(inventory{IsRestoring: true}))
	for name, c := range map[string]struct {
		peers survey // The first one decides.
		want  string
	}{
		"one has a backup":             {survey{empty, empty, offering}, "restore a1"},
		"the newest wins":              {survey{offering, receiver(inventory{Backups: at(2, "a")}), empty}, "restore a2"},
		"an earlier release's wins":    {survey{offering, receiver(inventory{Backups: at(2, "")}), empty}, "restore 2"},
		"two lineages":                 {survey{offering, receiver(inventory{Backups: at(2, "b")}), empty}, "2 lineages"},
		"no backup":                    {survey{empty, empty, empty}, "start empty"},
		"an empty cluster is running":  {survey{empty, {}, {}}, "start empty"},
		"a server is absent":           {survey{offering, empty}, "2 of 3"},
		"a server has data":            {survey{offering, empty, {hasData: true}}, "join"},
		"a server lacks the setting":   {survey{offering, empty, {}}, "with RestoreFrom"},
		"a server does not answer":     {survey{offering, empty, {role: roleReceiver}}, "to list its backups"},
		"a copy was set aside":         {survey{offering, empty, receiver(inventory{SetAside: "aside"})}, "damaged copies in aside"},
		"a path is missing":            {survey{offering, empty, receiver(inventory{Problem: "no path"})}, "no path"},
		"a growth was interrupted":     {survey{offering, withData(empty), withData(empty)}, "incomplete copy"},
		"a growth is running":          {survey{offering, empty, {role: roleSource}}, "waiting for the data"},
		"a restore was interrupted":    {survey{restoring, restoring, offering}, "restore a1"},
		"its backup is gone":           {survey{restoring, restoring, empty}, "unfinished restore"},
		"it has committed":             {survey{restoring, {wasRestored: true}}, "join"},
		"a member has a part of it":    {survey{restoring, offering, {hasData: true}}, "with RestoreFrom"},
		"a newer backup appears later": {survey{receiver(inventory{Backups: at(2, "a")}), restoring, receiver(inventory{Loading: &at(1, "a")[0]})}, "restore a1"},
	} {
		v, err := judgeAsReceiver(c.peers, 3, c.peers[0].inventory.IsRestoring)
		if v.action == actionListBackups {
			v, err = planRestore(c.peers)
		}
		done := map[action]string{actionJoin: "join", actionStartEmpty: "start empty", actionRestore: "restore " + v.backup.Dir}
		if got := fmt.Sprint(done[v.action], v.reason, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
