//go:build linux

package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
)

func TestComposeKeepsAndRotatesItsPasswords(t *testing.T) {
	command := regexp.MustCompile(`\(umask .*`).FindString(read(t, "README.md"))
	for file, want := range map[string]string{
		"compose.yaml":            command,
		"compose.embedded.yaml":   command,
		"../.gitignore":           "/deploy/.env",
		"Dockerfile.dockerignore": "deploy/.env",
	} {
		if !strings.Contains(read(t, file), want+"\n") {
			t.Errorf("%s lacks the line %q", file, want)
		}
	}

	dir := filepath.Join(t.TempDir(), "deploy")
	must(t, os.Mkdir(dir, 0o700))
	must(t, os.WriteFile(dir+"/compose.yaml", []byte(read(t, "compose.embedded.yaml")), 0o600))
	createPasswords := func() error {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
		cmd.Dir = filepath.Dir(dir)
		return cmd.Run()
	}

	must(t, createPasswords())
	token := *loadServices(t, dir)["orders-0"].Environment["CATGA_TOKEN"]
	if createPasswords() == nil {
		t.Error("a second run of the command succeeded, want it to keep the passwords")
	}

	rotated := strings.Replace(read(t, dir+"/.env"), "NATS_TOKEN=", "NATS_TOKEN=new\nNATS_OLD_TOKEN=", 1)
	must(t, os.WriteFile(dir+"/.env", []byte(rotated), 0o600))
	for name, s := range loadServices(t, dir) {
		env := s.Environment.ToMapping()
		if env["CATGA_TOKEN"] != "new" || env["CATGA_OLD_TOKEN"] != token {
			t.Errorf("%s has the environment %v, want the token new and the old token %s", name, env, token)
		}
	}
}

// loadServices reads the project in dir as a new shell would, without any exported variable.
func loadServices(t *testing.T, dir string) types.Services {
	t.Helper()
	options, err := cli.NewProjectOptions([]string{dir + "/compose.yaml"}, cli.WithEnvFiles(), cli.WithDotEnv)
	must(t, err)

	project, err := options.LoadProject(t.Context())
	must(t, err)
	return project.Services
}
