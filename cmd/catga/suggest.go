package main

import (
	"slices"
	"strings"
)

// commandCompleter adds the connection flags of the running command to those that it suggests, so that they reach the same
// cluster. It leaves out secrets, because people paste the output into tickets.
type commandCompleter struct {
	flags         []string // quoted, with their values
	operatorFlags []string // the same without a login, for a command that names its own user
	secrets       []string // the variables that can replace what was left out
}

func (t *target) newCommandCompleter() (c commandCompleter) {
	flags := t.root.PersistentFlags()
	explicit, _ := readExplicitSettings(flags) // The command has connected with them.
	for _, field := range explicit.fields() {
		value, login := *field.value, []string(nil)
		if field.flag == "server" {
			value, login = stripLogins(value)
		}
		flag := "--" + field.flag + " " + quoteArgument(value)
		isLogin := slices.Contains([]string{"user", "creds", "nkey"}, field.flag)
		isSecret := slices.Contains([]string{"password", "token", "jwt", "seed"}, field.flag)
		switch {
		case !flags.Changed(field.flag):
			if len(login) > 0 { // A login in NATS_URL would override that of the operator.
				c.operatorFlags = append(c.operatorFlags, flag)
			}
		case isSecret, field.flag == "socks-proxy" && strings.Contains(value, "@"):
			c.secrets = append(c.secrets, field.env)
		case isLogin:
			c.flags = append(c.flags, flag)
		default:
			c.addFlag(flag)
			c.secrets = append(c.secrets, login...)
		}
	}
	for _, name := range []string{"tlsfirst", "no-context"} {
		if isSet(flags, name) {
			c.addFlag("--" + name)
		}
	}
	if flags.Changed("cluster") {
		c.addFlag("--cluster " + quoteArgument(t.cluster))
	}
	return c
}

func (c *commandCompleter) addFlag(flag string) {
	c.flags = append(c.flags, flag)
	c.operatorFlags = append(c.operatorFlags, flag)
}

// complete adds the flags to a line of a fix, unless it is a comment.
func (c commandCompleter) complete(line string) string {
	flags := c.flags
	if strings.HasSuffix(line, " --user operator") {
		flags = c.operatorFlags
	}
	if !strings.HasPrefix(line, "catga ") || len(flags) == 0 {
		return line
	}
	if options, _, _ := strings.Cut(line, "'"); strings.Contains(options, " -- ") { // Only arguments may follow it.
		return strings.Replace(line, " -- ", " "+strings.Join(flags, " ")+" -- ", 1)
	}
	return line + " " + strings.Join(flags, " ")
}

// stripLogins removes the logins from a list of URLs, and returns the variables that can hold them instead.
func stripLogins(list string) (stripped string, variables []string) {
	urls := strings.Split(list, ",")
	for i, one := range urls {
		at := strings.LastIndexByte(one, '@')
		if at < 0 {
			continue
		}
		scheme, login, hasScheme := strings.Cut(one[:at], "://")
		if !hasScheme {
			scheme, login = "nats", one[:at]
		}
		urls[i] = strings.TrimSpace(scheme) + "://" + one[at+1:]
		variables = []string{"NATS_TOKEN"}
		if strings.Contains(login, ":") {
			variables = []string{"NATS_USER", "NATS_PASSWORD"}
		}
	}
	return strings.Join(urls, ","), variables
}

// quoteArgument quotes a value for a POSIX shell if it needs that.
func quoteArgument(value string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:,"
	if value != "" && strings.Trim(value, plain) == "" {
		return value
	}
	return "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
}
