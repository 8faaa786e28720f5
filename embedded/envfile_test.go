package embedded

import (
	"fmt"
	"strings"
	"testing"
)

func TestConfigFromEnvWarnsOfShellSyntax(t *testing.T) {
	for form, want := range map[string]string{
		`"%s"`: "quotes", `'%s'`: "quotes", "“%s”": "quotes", "%s ": "white space", " %s": "white space", "%s\r": "line break",
		"%s # rotated": "comment", "%s\t#rotated": "comment", `"%s" # rotated`: "comment", "# %s": "comment",
		"${%s}": "expanded", "${KEY:-%s}": "expanded", "$(cat %s)": "expanded", "`cat %s`": "expanded", "$HOME/%s": "expanded",
		"%s": "", "%s#1": "", "pa$$%s": "", "$2a$11$%s": "", "%s$A": "", "%s'": "", "%s==": "",
	} {
		value := fmt.Sprintf(form, "hunter2")
		t.Setenv("CATGA_ENCRYPTION_KEY", value)
		var cfg Config
		text := printed(t, func() { cfg = must(ConfigFromEnv()) })

		if cfg.EncryptionKey != value || strings.Contains(text, "hunter2") {
			t.Errorf("%q: got the key %q and the warning %q, want the key unchanged and unprinted", form, cfg.EncryptionKey, text)
		}
		if want == "" && text != "" {
			t.Errorf("%q: got %q, want no warning", form, text)
		}
		for _, part := range []string{want, "CATGA_ENCRYPTION_KEY", "CATGA_OLD_ENCRYPTION_KEY"} {
			if want != "" && !strings.Contains(text, part) {
				t.Errorf("%q: got %q, want a warning with %q", form, text, part)
			}
		}
	}
}

func TestConfigFromEnvChecksEveryVariable(t *testing.T) {
	for name, value := range map[string]string{
		"CATGA_TOKEN": `"a"`, "CATGA_OLD_TOKEN": `"a"`, "CATGA_OLD_ENCRYPTION_KEY": `"a"`, "CATGA_SECRET": `"a"`,
		"CATGA_OPERATOR_PASSWORD": `"a"`, "CATGA_DIR": `"$HOME/data"`, "CATGA_NAME": "${HOSTNAME}", "CATGA_ADDR": ":4222 # clients",
		"export CATGA_TOKEN": "a",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			if text := printed(t, func() { must(ConfigFromEnv("CATGA_PEERS=a:1,b:1,c:1")) }); !strings.Contains(text, name) {
				t.Errorf("got %q, want a warning that names the variable", text)
			}
		})
	}
}
