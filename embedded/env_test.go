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
	t.Setenv("CATGA_MAX_STORE", "1,5GB")
	t.Setenv("CATGA_SYNC_EVERY", "5")
	_, err := ConfigFromEnv("CATGA_GROW=1", "CATGA_TYPO=1")
	for _, text := range []string{`CATGA_MAX_STORE is "1,5GB"`, "use a duration", "needs CATGA_PEERS", "CATGA_TYPO"} {
		wantError(t, err, ErrConfig, text)
	}
	cfg, err := ConfigFromEnv("CATGA_MAX_STORE=1_000", "CATGA_SYNC_EVERY=", "CATGA_ADDR=")
	if err != nil || !reflect.DeepEqual(cfg, Config{Dir: "catga-data", MaxStore: 1000}) {
		t.Errorf("with overrides: %+v, %v", cfg, err)
	}
}

func TestLostVariableStopsOnlyAServer(t *testing.T) {
	const peers = "CATGA_PEERS=127.0.0.1:1,127.0.0.1:2,127.0.0.1:3 CATGA_PEER_ADDR=127.0.0.1:1 "
	t.Chdir(t.TempDir())

	for variables, want := range map[string]string{
		"":                                      "",
		"CATGA_PEERS=":                          "CATGA_PEERS is empty",
		`CATGA_PEERS=""`:                        "CATGA_PEERS is empty",
		"CATGA_PEERS=,,":                        "CATGA_PEERS is empty",
		"CATGA_SECRET=hunter2":                  "CATGA_PEERS is not set, so each copy would have its own data: set it, or remove CATGA_SECRET",
		"CATGA_OPERATOR_PASSWORD=hunter2":       "CATGA_PEERS is not set",
		"CATGA_PEER_ADDR=:6222":                 "CATGA_PEERS is not set",
		"CATGA_SERVERS=3":                       "CATGA_PEERS is not set",
		"CATGA_CLUSTER=shop":                    "",
		"CATGA_DIR=":                            "CATGA_DIR is empty",
		"CATGA_ENCRYPTION_KEY=":                 "CATGA_ENCRYPTION_KEY is empty",
		"CATGA_ADDR=:4222 CATGA_TOKEN=":         "needs a login",
		"CATGA_TOKEN= CATGA_OLD_TOKEN=":         "",
		"CATGA_SECRET= CATGA_RESTORE_FROM=":     "",
		"CATGA_OPERATOR_PASSWORD=":              "",
		peers + "CATGA_OPERATOR_PASSWORD=":      "CATGA_OPERATOR_PASSWORD is empty",
		peers + "CATGA_SECRET=hunter2":          "",
		peers + "CATGA_ELECTION_TIMEOUT=1ms":    "ElectionTimeout is 1ms",
		"CATGA_ADDR=:1 CATGA_ALLOW_ANONYMOUS=1": "",
	} {
		t.Run(variables, func(t *testing.T) {
			for variable := range strings.FieldsSeq(variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}

			var cfg Config
			if text := printed(t, func() { cfg = must(ConfigFromEnv()) }); text != "" {
				t.Errorf("ConfigFromEnv() printed %q, want nothing", text)
			}
			expectServerRefusal(t, cfg, want)
		})
	}
}

func TestProgramCanReplaceALostVariable(t *testing.T) {
	for _, name := range []string{"CATGA_DIR", "CATGA_PEERS", "CATGA_ENCRYPTION_KEY", "CATGA_OPERATOR_PASSWORD"} {
		t.Setenv(name, "")
	}

	cfg := must(ConfigFromEnv())
	cfg.Dir = "data"
	cfg.EncryptionKey = "k"
	cfg.Cluster = remoteCluster(func(c *Cluster) { c.OperatorPassword = "p" }).Cluster
	expectServerRefusal(t, cfg, "")

	t.Setenv("CATGA_SECRET", "s")
	expectServerRefusal(t, must(ConfigFromEnv("CATGA_DIR=", "CATGA_PEERS=", "CATGA_ENCRYPTION_KEY=")), "")
}

func TestPathForAShellIsRefusedUnlessItExists(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, path := range []string{"~/data", "$HOME/data", "state/${NAME}", "$(NAME)", "data # large"} {
		expectServerRefusal(t, must(ConfigFromEnv("CATGA_DIR="+path)), "only a shell expands")
		expectServerRefusal(t, must(ConfigFromEnv("CATGA_RESTORE_FROM="+path)), "only a shell expands")

		must(0, os.MkdirAll(path, 0o700))
		expectServerRefusal(t, must(ConfigFromEnv("CATGA_DIR="+path)), "")
	}
}

func TestConfigFromEnvFindsMisspellings(t *testing.T) {
	for name, want := range map[string]string{
		"CATGA_PEER": "CATGA_PEERS", "CAGTA_PEERS": "CATGA_PEERS", "catga_token": "CATGA_TOKEN", "CATGA_DRI": "CATGA_DIR",
		"CATGA_RESTOREFROM": "CATGA_RESTORE_FROM", "CATGA_ENCRYPTON_KEYS": "CATGA_ENCRYPTION_KEY", "export CATGA_TOKEN": "CATGA_TOKEN",
		"CATGA_NODE": "", "CATGA_PORT": "", "CATGA_SERVICE_HOST": "", "CATGA_URL": "", "CATGA_VERBOSE": "", "CATGA_NAMES": "",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("CATGA_NAME", "a")
			t.Setenv(name, "hunter2")
			if os.Getenv(want) != "" { // Windows ignores the case.
				return
			}
			expectServerRefusal(t, must(ConfigFromEnv()), want)
		})
	}
}
