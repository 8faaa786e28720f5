package cluster

import (
	"strings"
	"testing"
)

// Files, env files and editors put something around a value.
func TestValuesOfFiles(t *testing.T) {
	for _, around := range []string{"%\r\n", "\ufeff%", `"%"`, " % "} {
		write := func(value string) string { return strings.Replace(around, "%", value, 1) }
		cfg, err := Config{Cluster: write("shop"), Node: write("Orders-1"), Endpoint: "10.0.0.1:80\n"}.withDefaults()
		if err != nil || cfg.Cluster != "shop" || cfg.Node != "Orders-1" || cfg.Endpoint != "10.0.0.1:80" {
			t.Errorf("%q: %+v, %v", around, cfg, err)
		}
		if cfg, err = (Config{Cluster: "shop", Node: write("")}).withDefaults(); err != nil || !cfg.anonymous {
			t.Errorf("%q without a name: %+v, %v", around, cfg, err)
		}
	}
	if _, err := (Config{Cluster: "shop", Node: "orders-1.example.com"}).withDefaults(); err == nil || !strings.Contains(err.Error(), `node id "orders-1.example.com" contains '.'`) {
		t.Errorf("err %v", err)
	}
}
