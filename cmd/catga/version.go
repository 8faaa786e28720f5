package main

import (
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
)

// buildVersion returns the module version that the Go toolchain recorded in the binary.
func buildVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}

func newVersion(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of catga", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			p := newPrinter(c.OutOrStdout())
			if t.json {
				return p.printJSON(map[string]string{"version": buildVersion(), "go": runtime.Version()})
			}
			p.printLine("catga version %s", buildVersion())
			return nil
		},
	}
}
