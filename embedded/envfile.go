package embedded

import (
	"regexp"
	"slices"
	"strings"

	"github.com/catga/catga-go/internal/setting"
)

// This file recognizes the syntax that a shell or Compose interprets in an env file, and that Docker's --env-file or
// systemd passes on. It has no clock and does no I/O.

var (
	// A dollar sign alone is common in passwords, so a reference without brackets must be a whole word in upper case.
	referencePattern = regexp.MustCompile(`\$\{[A-Za-z_][^}]*\}|\$\([^)]+\)|^\x60.+\x60$|(^|[/=,:])\$[A-Z_][A-Z0-9_]*($|[/,:.-])`)
	commentPattern   = regexp.MustCompile(`\s#|^#\s`)
	quotedPattern    = regexp.MustCompile(`^["'“”‘’].*["'“”‘’]$`)
)

// describeUninterpreted returns a warning if a variable looks as if its env file was meant for a shell, and otherwise "".
// The warning never contains the value.
func describeUninterpreted(name, value string) string {
	var found []string
	isWrapped := setting.CheckSecret(value) != nil || quotedPattern.MatchString(value)
	if isSecretVariable(name) && isWrapped { // Other values are trimmed.
		found = append(found, "quotes, white space or a line break around it")
	}
	if commentPattern.MatchString(value) {
		found = append(found, "a comment at its end")
	}
	if referencePattern.MatchString(setting.Clean(value)) {
		found = append(found, "a variable or command that nothing has expanded")
	}

	if len(found) == 0 {
		return ""
	}
	return name + " seems to have " + strings.Join(found, " and ") + ", which is used as part of the value: " + adviseCorrection(name)
}

func isSecretVariable(name string) bool {
	return slices.Contains([]string{
		"CATGA_TOKEN", "CATGA_OLD_TOKEN", "CATGA_ENCRYPTION_KEY", "CATGA_OLD_ENCRYPTION_KEY", "CATGA_SECRET", "CATGA_OPERATOR_PASSWORD",
	}, name)
}

// adviseCorrection considers that the server may already have run with the verbatim value.
func adviseCorrection(name string) string {
	switch name {
	case "CATGA_ENCRYPTION_KEY":
		return "existing data needs that exact key, so copy the value unchanged to CATGA_OLD_ENCRYPTION_KEY before you correct it"
	case "CATGA_OLD_ENCRYPTION_KEY", "CATGA_OLD_TOKEN":
		return "keep it if that is exactly what the server used before"
	case "CATGA_TOKEN":
		return "write only the token itself, and keep the present value in CATGA_OLD_TOKEN for as long as clients use it"
	case "CATGA_SECRET", "CATGA_OPERATOR_PASSWORD":
		return "write only the value itself, on all machines"
	case "CATGA_DIR":
		return "write only the path itself, and move any data from the directory that has the present name"
	}
	return "write only the value itself"
}
