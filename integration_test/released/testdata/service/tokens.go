//go:build ninth

package main

import "github.com/catga/catga-go/embedded"

// This file lets an embedded server accept two tokens.

func init() {
	serverOptions = append(serverOptions, func(cfg *embedded.Config, s spec) {
		cfg.Token = s.Token
		cfg.OldToken = s.OldToken
	})
}
