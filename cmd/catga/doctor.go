package main

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/capacity"
)

func newDoctor(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "Diagnose NATS and the cluster, and suggest fixes", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			p := newPrinter(c.OutOrStdout())
			err := t.withInspector(c.Context(), func(i *dashboard.Inspector) error {
				r, err := i.Doctor(c.Context())
				if err != nil {
					return err
				}
				r.RevealCustomerData()
				if err := t.printReport(p, r); err != nil || countProblems(r.Checks) == 0 {
					return err
				}
				return errFound
			})
			o, isOutage := errors.AsType[*capacity.Outage](err)
			if !isOutage {
				return err
			}
			check := dashboard.Check{Name: "Cluster state", Level: "bad", Code: o.Code, Title: o.Title, Found: o.Detail, Fix: o.Fix}
			return cmp.Or(t.printReport(p, &dashboard.Report{Time: time.Now().UTC(), Checks: []dashboard.Check{check}}), error(errOutage))
		},
	}
}

// countProblems counts the failed checks that are not the effect of another.
func countProblems(checks []dashboard.Check) (n int) {
	for _, c := range checks {
		if c.Level != "ok" && c.EffectOf == "" {
			n++
		}
	}
	return n
}

func (t *target) printReport(p printer, r *dashboard.Report) error {
	if t.json {
		return p.printJSON(r)
	}
	p.printChecks(r.Checks, t.newCommandCompleter())
	return nil
}

func (p printer) printChecks(all []dashboard.Check, commands commandCompleter) {
	notable := slices.DeleteFunc(slices.Clone(all), func(c dashboard.Check) bool { return c.Level == "ok" && c.Fix == "" })
	identify := func(c dashboard.Check) link { return link{cmp.Or(c.Title, c.Name), c.EffectOf, c.Role} }
	for _, entry := range groupByCause(notable, identify) {
		mark, indent := map[string]string{"warn": p.warn("!"), "ok": p.dim("hint:")}[entry[0].Level], "  "
		if slices.ContainsFunc(entry, func(c dashboard.Check) bool { return c.Level == "bad" }) {
			mark = p.bad("x")
		}
		for _, c := range entry {
			p.printLine("%s %s%s", mark, labelCause(c.Role, c.EffectOf), sanitize(cmp.Or(c.Title, c.Name)))
			p.printWrapped(c.Found, indent)
			p.printWrapped(c.Why, indent)
			for line := range strings.Lines(c.Fix) {
				p.printLine("%s  %s", indent, sanitize(commands.complete(strings.TrimRight(line, "\n"))))
			}
			mark, indent = effectMark, "    "
		}
		p.printLine("%s", "")
	}
	if len(notable) > 0 && len(commands.secrets) > 0 {
		p.printLine("%s\n", p.dim("These commands omit the login that you have passed. They read it from "+strings.Join(commands.secrets, " and ")+"."))
	}
	passed := 0
	for _, c := range all {
		if c.Level == "ok" && c.Fix == "" {
			passed++
			p.printLine("%s %-15s %s", p.good("ok"), cmp.Or(c.Title, c.Name), p.dim(sanitize(c.Found)))
		}
	}
	if wrong := countProblems(all); wrong > 0 {
		p.printLine("\n%s found, %s passed", formatPlural(wrong, "problem"), formatPlural(passed, "check"))
	}
}
