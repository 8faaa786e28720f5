package main

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/dashboard"
)

func newDoctor(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "Diagnose NATS and the cluster, and suggest fixes", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withInspector(c.Context(), func(i *dashboard.Inspector) error {
				r, err := i.Doctor(c.Context())
				if err != nil {
					return err
				}
				r.RevealCustomerData()
				wrong := 0
				for _, check := range r.Checks {
					if check.Level != "ok" {
						wrong++
					}
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					if err := p.printJSON(r); err != nil {
						return err
					}
				} else {
					p.printChecks(r.Checks, wrong)
				}
				if wrong > 0 {
					return errFound
				}
				return nil
			})
		},
	}
}

func (p printer) printChecks(all []dashboard.Check, wrong int) {
	for _, c := range all {
		if c.Level == "ok" && c.Fix == "" {
			continue
		}
		mark := map[string]string{"bad": p.bad("x"), "warn": p.warn("!"), "ok": p.dim("hint:")}[c.Level]
		p.printLine("%s %s", mark, sanitize(cmp.Or(c.Title, c.Name)))
		p.printWrapped(c.Found, "  ")
		p.printWrapped(c.Why, "  ")
		for line := range strings.Lines(c.Fix) {
			p.printLine("    %s", sanitize(strings.TrimRight(line, "\n")))
		}
		p.printLine("%s", "")
	}
	passed := 0
	for _, c := range all {
		if c.Level == "ok" && c.Fix == "" {
			passed++
			p.printLine("%s %-15s %s", p.good("ok"), cmp.Or(c.Title, c.Name), p.dim(sanitize(c.Found)))
		}
	}
	if wrong > 0 {
		p.printLine("\n%s found, %s passed", formatPlural(wrong, "problem"), formatPlural(passed, "check"))
	}
}
