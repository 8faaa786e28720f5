package embedded

import (
	"strings"
	"testing"
)

func TestOperatorHasCredentialsOfItsOwn(t *testing.T) {
	for _, cfg := range []Config{
		{Token: "shared"},
		{Users: []User{{Name: "orders", Password: "shared"}}},
		{Users: []User{{Name: "operator", Password: "other"}}},
	} {
		cfg.Cluster.OperatorPassword = "shared"
		if _, err := cfg.validate(); err == nil || !strings.Contains(err.Error(), "Cluster.OperatorPassword") {
			t.Errorf("users %v: got %v", cfg.Users, err)
		}
	}
}
