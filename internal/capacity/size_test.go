package capacity

import (
	"fmt"
	"testing"

	"github.com/catga/catga-go/internal/wire"
)

func TestSurplusAndMissingServers(t *testing.T) {
	three := identity{Metadata: map[string]string{wire.MetadataServers: "3"}}
	unlisted := identity{Metadata: map[string]string{wire.MetadataServers: "3", wire.MetadataUnlisted: "true"}}
	five := identity{Metadata: map[string]string{wire.MetadataServers: "5", wire.MetadataServerNames: "a b c d e"}}
	for want, running := range map[string]map[string]identity{
		"{3 [] []}":    {"a": three, "b": three, "c": unlisted},
		"{3 [a] []}":   {"a": unlisted, "b": three, "c": three, "d": three},
		"{3 [s10] []}": {"s0": three, "s1": three, "s10": three, "s2": three},
		"{5 [] [e]}":   {"a": three, "b": three, "c": three, "d": five},
		"{0 [] []}":    {"a": three, "b": three, "c": three, "old": {}},
	} {
		var servers []Server
		for name := range running {
			servers = append(servers, Server{Name: name})
		}
		if got := fmt.Sprint(judgeSize(servers, running)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
