//go:build long

package comparison

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// A setup provides the copies of the service with NATS.
type setup struct {
	environments [][]string // one for each copy
	// effectOfStop is what else happens when a copy stops.
	effectOfStop circumstances
	// disruptNATS causes elections or a restart. It is nil if NATS cannot fail without the service.
	disruptNATS func()
}

func nodeID(index int) string { return fmt.Sprint("shop-", index) }

func embedOneServer(t *testing.T) setup {
	return setup{environments: [][]string{{"CATGA_DIR=" + t.TempDir(), "CATGA_ADDR=" + natstest.Addrs(t, 1)[0]}}}
}

func embedThreeServers(t *testing.T) setup {
	const token = "a-token"
	dir := t.TempDir()
	clients := natstest.Addrs(t, 3)
	routes := natstest.Addrs(t, 3)

	s := setup{
		effectOfStop: natsFails,
		disruptNATS:  func() { deposeStreamLeaders(t, "nats://"+token+"@"+clients[0]) },
	}
	for i := range 3 {
		s.environments = append(s.environments, []string{
			"CATGA_DIR=" + filepath.Join(dir, nodeID(i)),
			"CATGA_ADDR=" + clients[i],
			"CATGA_PEER_ADDR=" + routes[i],
			fmt.Sprintf("CATGA_PEERS=shop-0=%s,shop-1=%s,shop-2=%s", routes[0], routes[1], routes[2]),
			"CATGA_TOKEN=" + token,
			// With the defaults, a busy disk or CPU would cause elections of its own.
			"CATGA_SYNC_EVERY=2m",
			"CATGA_ELECTION_TIMEOUT=4s",
		})
	}
	return s
}

func deposeStreamLeaders(t *testing.T, url string) {
	nc := natstest.Dial(t, url)
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}

	var streams []string
	natstest.Eventually(t, "NATS lists its streams", func() bool {
		streams = nil
		lister := js.StreamNames(t.Context())
		for name := range lister.Name() {
			streams = append(streams, name)
		}
		return lister.Err() == nil && len(streams) > 0
	})

	for _, stream := range streams {
		natstest.Eventually(t, "the leader of "+stream+" steps down", func() bool {
			reply, err := nc.Request("$JS.API.STREAM.LEADER.STEPDOWN."+stream, nil, 5*time.Second)
			return err == nil && bytes.Contains(reply.Data, []byte(`"success":true`))
		})
	}
}

func startStockServer(t *testing.T) setup {
	server := natstest.Start(t, natstest.Account())
	env := []string{"NATS_URL=" + server.URL()}
	return setup{
		environments: [][]string{env, env, env},
		disruptNATS: func() {
			server.Stop(t)
			server.Restart(t)
		},
	}
}
