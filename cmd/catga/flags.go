package main

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/catga/catga-go/internal/setting"
)

// rejectEmptyFlags returns an error if one of the named flags was given an empty value. That is usually an unset shell
// variable, and treating the flag as absent would make the command do more than it was asked to.
func rejectEmptyFlags(flags *pflag.FlagSet, names ...string) error {
	for _, name := range names {
		if isEmptyFlag(flags.Lookup(name)) {
			return fmt.Errorf("--%s is empty: give it a value, or omit the flag", name)
		}
	}
	return nil
}

// rejectInvalidUTF8 returns an error if one of the named flags is in another encoding, because its value would not match
// the same text from a service.
func rejectInvalidUTF8(flags *pflag.FlagSet, names ...string) error {
	for _, name := range names {
		if f := flags.Lookup(name); f != nil && !utf8.ValidString(f.Value.String()) {
			return fmt.Errorf("the encoding of --%s is not UTF-8", name)
		}
	}
	return nil
}

// isEmptyFlag reports whether a flag was given on the command line with a blank value or a blank list element.
func isEmptyFlag(f *pflag.Flag) bool {
	if f == nil || !f.Changed {
		return false
	}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return len(list.GetSlice()) == 0 || slices.ContainsFunc(list.GetSlice(), isBlank)
	}
	return isBlank(f.Value.String())
}

func isBlank(s string) bool { return setting.Clean(s) == "" }

// noEmptyArgs is a cobra.PositionalArgs that rejects blank arguments.
func noEmptyArgs(_ *cobra.Command, args []string) error {
	if i := slices.IndexFunc(args, isBlank); i >= 0 {
		return fmt.Errorf("argument %d is empty", i+1)
	}
	return nil
}

// addUsageToErrors makes a command and all below it show their usage when they reject their arguments.
func addUsageToErrors(c *cobra.Command) {
	for _, child := range c.Commands() {
		addUsageToErrors(child)
	}

	check := c.Args
	if check == nil || c.HasSubCommands() { // The error of a parent names the unknown command.
		return
	}
	c.Args = func(c *cobra.Command, args []string) error {
		if err := check(c, args); err != nil {
			return fmt.Errorf("%w; usage: %s", err, c.UseLine())
		}
		return nil
	}
}

// printWarning writes a warning to standard error, where it does not disturb JSON output.
func printWarning(c *cobra.Command, format string, args ...any) {
	newPrinter(c.ErrOrStderr()).printLine("catga: warning: %s", sanitize(fmt.Sprintf(format, args...)))
}

// durationValue is a duration flag that also accepts days and weeks, as in "7d" or "1d12h". A day is 24 hours.
type durationValue time.Duration

var daysOrWeeks = regexp.MustCompile(`[0-9.]+[dw]`)

func (d *durationValue) Set(s string) error {
	inHours := daysOrWeeks.ReplaceAllStringFunc(setting.Clean(s), func(part string) string {
		hours := 24.0
		if part[len(part)-1] == 'w' {
			hours *= 7
		}
		n, err := strconv.ParseFloat(part[:len(part)-1], 64)
		if err != nil || n*hours > math.MaxInt32 {
			return part // ParseDuration rejects it
		}
		return strconv.FormatFloat(n*hours, 'f', -1, 64) + "h"
	})
	parsed, err := time.ParseDuration(inHours)
	if err != nil {
		return errors.New("use a duration such as 90s, 15m, 12h or 7d, up to 290 years")
	}
	*d = durationValue(parsed)
	return nil
}

func (d *durationValue) String() string {
	if *d == 0 {
		return "0" // pflag omits this default from the help
	}
	return time.Duration(*d).String()
}

func (*durationValue) Type() string { return "duration" }
