package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

type session struct {
	Device  string `json:"device"`
	Account uint64 `json:"account"`
}

// addGatewayEntries gives the node gateway-N the users 1 to N × 10,000, so four gateways have 100,000 entries.
func addGatewayEntries(n *cluster.Node) error {
	number, err := strconv.Atoi(strings.TrimPrefix(n.ID(), "gateway-"))
	if err != nil {
		return fmt.Errorf("the name of a gateway must be gateway-N: %w", err)
	}

	devices := []string{"phone", "laptop", "tablet"}
	users := presence.New[session](n, "users")
	for user := 1; user <= number*10_000; user++ {
		value := session{Device: devices[(user+number)%len(devices)], Account: 1<<60 + uint64(user)}
		if _, err := users.Add(fmt.Sprintf("user.%05d", user), value); err != nil {
			return err
		}
	}

	_, err = presence.New[string](n, "chat.rooms").Add("lobby."+hostileText, hostileText)
	return err
}
