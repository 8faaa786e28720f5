//go:build linux

package deploy

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestImagesStartTheirProgramsAndHaveCatga(t *testing.T) {
	shop := loadCompose(t, "compose.yaml")
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.N(250), rand.N(250), 1+rand.N(250))
	start := func(name string) *exec.Cmd {
		service := shop.Services[name]
		must(t, json.Unmarshal([]byte(instruction(t, "CMD ")), &service.Command))
		return run(t, service, host)
	}
	nats := start("nats")
	orders := start("orders")
	placeOrder(t, host)

	catga := orders.SysProcAttr.Chroot + "/usr/local/bin/catga"
	out, err := exec.CommandContext(t.Context(), catga, "nodes", "--server", "nats://a@"+host+":4222").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "orders-") {
		t.Errorf("catga nodes = %s, %v, want a node that is named after the program", out, err)
	}

	terminate(t, orders)
	terminate(t, nats)
}

func TestEditOfTheSourceDownloadsNothing(t *testing.T) {
	listModules := func(packages ...string) []string {
		const format = "-f={{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}"
		cmd := exec.CommandContext(t.Context(), "go", append([]string{"list", "-deps", format}, packages...)...)
		cmd.Dir = ".."
		cmd.Env = append(os.Environ(), "GOWORK=")
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		must(t, err)
		return slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
	}

	dependencies := regexp.MustCompile(`DEPENDENCIES="([^"]+)"`).FindStringSubmatch(read(t, "Dockerfile"))[1]
	got := listModules(strings.Fields(strings.ReplaceAll(dependencies, `\`, ""))...)
	if want := listModules("./cmd/catga", "./examples/orders"); !slices.Equal(got, want) {
		t.Errorf("DEPENDENCIES in the Dockerfile covers the modules %v, want %v", got, want)
	}
}

func TestServersHaveFixedPortsAndAWritableBackupVolume(t *testing.T) {
	shop := loadCompose(t, "compose.embedded.yaml")
	for n := range 3 {
		server := shop.Services[fmt.Sprint("orders-", n)]
		if got, want := server.Ports[0].Published, fmt.Sprint(18080+n); got != want {
			t.Errorf("%s publishes the port %q, want %s", server.Name, got, want)
		}

		mounts := map[string]string{}
		for _, volume := range server.Volumes {
			mounts[volume.Target] = volume.Source
		}
		if mounts["/backups"] != "backups" || mounts["/chown"] != "backups" {
			t.Errorf("%s has the mounts %v, want the volume backups at /backups and /chown", server.Name, mounts)
		}
	}

	if line := regexp.MustCompile(`(?m)^[^#\n]*/backups`).FindString(read(t, "Dockerfile")); line != "" {
		t.Errorf("the Dockerfile has %q, which hides a forgotten mount", line)
	}
}

func TestComposeHasAHealthCheckAndTheOldToken(t *testing.T) {
	shop := loadCompose(t, "compose.yaml")
	if shop.Services["orders"].HealthCheck == nil {
		t.Error("orders has no health check")
	}
	if shop.Services["nats"].Environment["CATGA_OLD_TOKEN"] == nil {
		t.Error("nats does not get CATGA_OLD_TOKEN")
	}
}
