package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// replicaReports is the configuration in docs/reference/nats.md, with a default user.
const replicaReports = `
system_account: SYS
no_auth_user: shop
accounts {
  SYS: { exports: [{service: "$SYS.REQ.ACCOUNT.SHOP.JSZ", response_type: stream, accounts: [SHOP]}] }
  SHOP: {
    jetstream: enabled
    users: [{user: shop, password: shop}]
    imports: [{service: {account: SYS, subject: "$SYS.REQ.ACCOUNT.SHOP.JSZ"}, to: "$SYS.REQ.ACCOUNT.PING.JSZ"}]
  }
}`

func TestStatusNamesAReplicaThatDiffers(t *testing.T) {
	natstest.Slow(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	servers := natstest.StartCluster(t, 3, natstest.ConfigText(replicaReports+"\njetstream { sync_interval: always }")).Servers
	client := &shop{url: servers[1].URL()}
	node, err := cluster.New(natstest.Dial(t, client.url), cluster.Config{Cluster: "shop"})
	check(err)
	defer node.Close()
	check(node.Join(t.Context()))
	accounts, err := state.Open[int](t.Context(), node, "accounts")
	check(err)
	for n := range 20 {
		_, err := accounts.Update(t.Context(), fmt.Sprint(n), func(v *int) error { *v = 1; return nil })
		check(err)
	}
	client.eventually(t, `Everything is fine`, "status")

	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(servers[0].MonitorURL() + "/jsz")
	check(err)
	defer response.Body.Close()
	var info struct{ Config map[string]any }
	check(json.NewDecoder(response.Body).Decode(&info))
	stream := filepath.Join(fmt.Sprint(info.Config["store_dir"]), "SHOP", "streams", "KV_catga-state_shop_accounts")
	servers[0].Stop(t)
	blocks, err := filepath.Glob(filepath.Join(stream, "msgs", "*.blk"))
	check(err)
	check(os.Truncate(blocks[len(blocks)-1], 500))
	servers[0].Restart(t)
	client.eventually(t, `x The replica of KV_catga-state_shop_accounts on NATS server s1 differs`, "status")
	client.eventually(t, `(?s)It lacks \d+ messages.*stop s1, move`, "doctor")

	servers[0].Stop(t)
	check(os.RemoveAll(stream))
	servers[0].Restart(t)
	client.eventually(t, `Everything is fine`, "status")
}
