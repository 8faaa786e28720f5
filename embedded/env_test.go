package embedded

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestConfigFromEnvFiles(t *testing.T) {
	want := Config{
		Dir: "data", Addr: "127.0.0.1:4222", Name: "a", Token: " verbatim", SyncEvery: time.Second, MaxStore: 10 << 30,
		RestoreFrom: "backups",
		Cluster:     Cluster{Name: "catga", Addr: ":6222", Peers: []string{"a:1", "b:1", "c:1"}, Grow: true},
	}
	t.Setenv("CATGA_TOKEN", want.Token)
	for _, form := range []string{"%s", "%s\r", `"%s"`, " '%s'\n"} {
		for name, value := range map[string]string{
			"DIR": "data", "ADDR": "", "NAME": "a", "SYNC_EVERY": "1s", "MAX_STORE": "10GB", "PEERS": "a:1, b:1,c:1,", "GROW": "true",
			"RESTORE_FROM": "backups",
		} {
			t.Setenv("CATGA_"+name, fmt.Sprintf(form, value))
		}
		if got, err := ConfigFromEnv(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v", form, got, err)
		}
	}
}

func TestConfigFromEnvNamesEveryProblem(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("CATGA_DIR", "~/data")
	t.Setenv("CATGA_MAX_STORE", "1,5GB")
	t.Setenv("CATGA_SYNC_EVERY", "5")
	_, err := ConfigFromEnv("CATGA_GROW=1", "CATGA_TYPO=1")
	for _, text := range []string{"expands ~", `CATGA_MAX_STORE is "1,5GB"`, "use a duration", "needs CATGA_PEERS", "CATGA_TYPO"} {
		wantError(t, err, ErrConfig, text)
	}
	must(0, os.MkdirAll("~/data", 0o700))
	cfg, err := ConfigFromEnv("CATGA_MAX_STORE=1_000", "CATGA_SYNC_EVERY=", "CATGA_ADDR=")
	if err != nil || !reflect.DeepEqual(cfg, Config{Dir: "~/data", MaxStore: 1000}) {
		t.Errorf("with an existing directory and overrides: %+v, %v", cfg, err)
	}
}

func TestConfigFromEnvWarns(t *testing.T) {
	t.Setenv("CATGA_TOKEN", `""`)
	t.Setenv("CATGA_ELECTION_TIMEOUT", "1ms")
	text := printed(t, func() { must(ConfigFromEnv("CATGA_ENCRYPTION_KEY=", "CATGA_DIR=data # large")) })
	for name, want := range map[string]bool{"DIR": true, "TOKEN": true, "ENCRYPTION_KEY": true, "ELECTION_TIMEOUT": true, "SECRET": false} {
		if strings.Contains(text, "CATGA_"+name) != want {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestConfigFromEnvFindsMisspellings(t *testing.T) {
	for name, want := range map[string]string{
		"CATGA_PEER": "CATGA_PEERS", "CAGTA_PEERS": "CATGA_PEERS", "catga_token": "CATGA_TOKEN", "CATGA_DRI": "CATGA_DIR",
		"CATGA_RESTOREFROM": "CATGA_RESTORE_FROM", "CATGA_ENCRYPTON_KEYS": "CATGA_ENCRYPTION_KEY",
		"CATGA_NODE": "", "CATGA_PORT": "", "CATGA_SERVICE_HOST": "", "CATGA_URL": "", "CATGA_VERBOSE": "", "CATGA_NAMES": "",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("CATGA_NAME", "a")
			t.Setenv(name, "confidential")
			if os.Getenv(want) != "" { // Windows ignores the case.
				return
			}
			text := printed(t, func() { must(ConfigFromEnv()) })
			if !strings.Contains(text, want) || want == "" && text != "" || strings.Contains(text, "confidential") {
				t.Errorf("got %q, want %q", text, want)
			}
		})
	}
}

func TestConfigFromEnvWarnsOfAClusterWithoutPeers(t *testing.T) {
	t.Setenv("CATGA_SECRET", "secret")
	if text := printed(t, func() { must(ConfigFromEnv()) }); !strings.Contains(text, "standalone and ignores CATGA_SECRET") {
		t.Errorf("without peers: %q", text)
	}
	if text := printed(t, func() { must(ConfigFromEnv("CATGA_PEERS=a:1,b:1,c:1")) }); text != "" {
		t.Errorf("with peers: %q", text)
	}
}
