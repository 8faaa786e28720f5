package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/catga/catga-go/internal/setting"
)

// natsSettings says where and how to connect. Its JSON form is a context file of the nats command.
type natsSettings struct {
	URL         string `json:"url"`
	User        string `json:"user"`
	Password    string `json:"password"`
	Token       string `json:"token"`
	Creds       string `json:"creds"`
	NKey        string `json:"nkey"`
	JWT         string `json:"user_jwt"`
	Seed        string `json:"user_seed"`
	Cert        string `json:"cert"`
	Key         string `json:"key"`
	CA          string `json:"ca"`
	TLSFirst    bool   `json:"tls_first"`
	SocksProxy  string `json:"socks_proxy"`
	InboxPrefix string `json:"inbox_prefix"`

	// These are read only to report that they are not supported.
	NSC       string `json:"nsc"`
	CertStore string `json:"windows_cert_store"`
	JSDomain  string `json:"jetstream_domain"`
	JSPrefix  string `json:"jetstream_api_prefix"`

	context string // name of the context that was used, if any
}

// natsField links a field of natsSettings to the flag and the environment variable that the nats command has for it.
type natsField struct {
	flag, env string
	value     *string
	secret    bool // used verbatim, because quotes and spaces may be part of it
}

func (s *natsSettings) fields() []natsField {
	return []natsField{
		{"server", "NATS_URL", &s.URL, false},
		{"context", "NATS_CONTEXT", &s.context, false},
		{"user", "NATS_USER", &s.User, true},
		{"password", "NATS_PASSWORD", &s.Password, true},
		{"token", "NATS_TOKEN", &s.Token, true},
		{"creds", "NATS_CREDS", &s.Creds, false},
		{"nkey", "NATS_NKEY", &s.NKey, false},
		{"jwt", "NATS_JWT", &s.JWT, false},
		{"seed", "NATS_SEED", &s.Seed, false},
		{"tlscert", "NATS_CERT", &s.Cert, false},
		{"tlskey", "NATS_KEY", &s.Key, false},
		{"tlsca", "NATS_CA", &s.CA, false},
		{"socks-proxy", "NATS_SOCKS_PROXY", &s.SocksProxy, false},
		{"inbox-prefix", "", &s.InboxPrefix, false},
	}
}

// addNATSFlags defines the connection flags. Only the common ones appear in the help of every command; the help of
// the root command lists the others.
func addNATSFlags(f *pflag.FlagSet) {
	f.StringP("server", "s", "", "NATS URLs (default: $NATS_URL, the nats context, or 127.0.0.1:4222)")
	f.String("context", "", "context of the nats command (default: $NATS_CONTEXT, or the selected one)")
	f.String("creds", "", "NATS credentials `file` (default: $NATS_CREDS)")
	for _, field := range new(natsSettings).fields() {
		if f.Lookup(field.flag) == nil {
			f.String(field.flag, "", "")
			f.Lookup(field.flag).Hidden = true
		}
	}
	for _, name := range []string{"tlsfirst", "no-context"} {
		f.Bool(name, false, "")
		f.Lookup(name).Hidden = true
	}
}

// readExplicitSettings returns the settings given by flags or, failing that, by environment variables.
func readExplicitSettings(flags *pflag.FlagSet) (natsSettings, error) {
	var s natsSettings
	for _, field := range s.fields() {
		if err := rejectEmptyFlags(flags, field.flag); err != nil {
			return s, err
		}
		value := cmp.Or(flags.Lookup(field.flag).Value.String(), os.Getenv(field.env))
		if !field.secret || isBlank(value) {
			value = setting.Clean(value)
		}
		*field.value = value
	}
	if s.User != "" && s.Password == "" { // the nats command takes a user without a password for a token
		s.User, s.Token = "", s.User
	}
	s.TLSFirst = isSet(flags, "tlsfirst")
	return s, nil
}

func isSet(flags *pflag.FlagSet, name string) bool {
	return flags.Lookup(name).Value.String() == "true"
}

// resolveSettings combines the explicit settings with a context from one of dirs. A context that is named or selected
// but unusable is an error, because falling back would run the command against another server.
func resolveSettings(
	explicit natsSettings, flags *pflag.FlagSet, dirs []string, warn func(format string, args ...any),
) (natsSettings, error) {
	name := explicit.context
	if isSet(flags, "no-context") {
		if flags.Changed("context") {
			return explicit, errors.New("--context and --no-context exclude each other")
		}
		explicit.context = ""
		return explicit, nil
	}
	// The selected context does not apply to an explicit URL: its credentials are meant for another server.
	if name == "" && explicit.URL == "" {
		var err error
		if name, dirs, err = findSelectedContext(dirs); err != nil {
			return explicit, err
		}
	}
	if name == "" {
		return explicit, nil
	}
	s, err := loadContext(name, dirs)
	if err != nil {
		return s, err
	}
	if explicit.URL != "" && explicit.URL != s.URL && s.URL != "" && !flags.Changed("server") {
		if flags.Changed("context") {
			return s, fmt.Errorf("NATS_URL and --context %s name different servers: unset NATS_URL, or add --server", name)
		}
		warn("connecting to NATS_URL, which overrides the server of NATS_CONTEXT=%s", name)
	}
	s.override(explicit)
	s.context = name
	switch {
	case s.NSC != "" && (s.Creds == "" || s.URL == ""):
		return s, fmt.Errorf("nats context %q uses an nsc lookup, which catga does not support: set its url and creds", name)
	case s.CertStore != "":
		return s, fmt.Errorf("nats context %q uses the Windows certificate store, which catga does not support", name)
	case s.URL == "":
		warn("nats context %q has no url; connecting to the default, 127.0.0.1:4222", name)
	}
	if s.JSDomain != "" || s.JSPrefix != "" {
		warn("ignoring the JetStream domain and API prefix of nats context %q", name)
	}
	return s, nil
}

// override replaces the settings of a context with those that are set in explicit.
func (s *natsSettings) override(explicit natsSettings) {
	if cmp.Or(explicit.User, explicit.Token, explicit.Creds, explicit.NKey, explicit.JWT) != "" {
		// Another way to log in replaces the context's login instead of competing with it.
		s.User, s.Token, s.Creds, s.NKey, s.JWT = "", "", "", "", ""
	}
	fields := s.fields()
	for i, field := range explicit.fields() {
		*fields[i].value = cmp.Or(*field.value, *fields[i].value)
	}
	s.TLSFirst = s.TLSFirst || explicit.TLSFirst
}

// homeDirs returns the account's home directory, which the nats command uses, followed by $HOME if that differs, as
// it often does in containers and CI.
func homeDirs() (dirs []string) {
	if account, err := user.Current(); err == nil && account.HomeDir != "" {
		dirs = append(dirs, account.HomeDir)
	}
	if home, err := os.UserHomeDir(); err == nil {
		dirs = append(dirs, home)
	}
	return slices.Compact(dirs)
}

// configDirs returns the directories that may hold the configuration of the nats command, in order of precedence.
func configDirs(homes []string) (dirs []string) {
	if dir := setting.Clean(os.Getenv("XDG_CONFIG_HOME")); dir != "" {
		return []string{filepath.Join(dir, "nats")}
	}
	for _, home := range homes {
		dirs = append(dirs, filepath.Join(home, ".config", "nats"))
	}
	return dirs
}

// findSelectedContext returns the name that "nats context select" has stored, and the one directory that it applies
// to. The name is empty if no context is selected.
func findSelectedContext(dirs []string) (name string, in []string, err error) {
	for _, dir := range dirs {
		path := filepath.Join(dir, "context.txt")
		if !fileExists(path) {
			continue
		}
		text, err := readTextFile(path)
		if err != nil {
			return "", nil, fmt.Errorf("read the selected nats context: %w", err)
		}
		if name := setting.Clean(string(text)); name != "" {
			return name, []string{dir}, nil
		}
	}
	return "", nil, nil
}

// loadContext reads a context, given its name or the path of its file.
func loadContext(name string, dirs []string) (s natsSettings, err error) {
	var paths []string
	if strings.EqualFold(filepath.Ext(name), ".json") {
		paths = append(paths, name)
	}
	for _, dir := range dirs {
		paths = append(paths, filepath.Join(dir, "context", name+".json"))
	}
	i := slices.IndexFunc(paths, fileExists)
	if i < 0 {
		return s, fmt.Errorf("unknown nats context %q (looked for %s): check --context, NATS_CONTEXT and nats context ls",
			name, strings.Join(paths, ", "))
	}
	text, err := readTextFile(paths[i])
	if err != nil {
		return s, fmt.Errorf("read nats context %q: %w", name, err)
	}
	if err := unmarshalJSON(text, &s, false); err != nil {
		return s, fmt.Errorf("read nats context %q: %s: %w", name, paths[i], err)
	}
	s.URL = setting.Clean(s.URL)
	s.JWT = setting.Clean(s.JWT)
	s.Seed = setting.Clean(s.Seed)
	return s, nil
}

func fileExists(path string) bool {
	_, err := os.Lstat(path) // a dangling link counts, so that reading it reports the problem
	return err == nil
}

// useServiceVariables selects the server that a service on this machine embeds, if its variables are in the environment. Its
// token goes to no other server.
func (s *natsSettings) useServiceVariables() {
	host, port, err := net.SplitHostPort(setting.Clean(os.Getenv("CATGA_ADDR")))
	if err == nil {
		if ip := net.ParseIP(host); host == "" || ip.IsUnspecified() {
			host = "127.0.0.1"
		}
		s.URL = "nats://" + net.JoinHostPort(host, port)
	}

	hasLogin := cmp.Or(s.User, s.Token, s.Creds, s.NKey, s.JWT) != ""
	if token := os.Getenv("CATGA_TOKEN"); !hasLogin && !isBlank(token) {
		s.Token = strings.TrimSpace(token) // A server refuses white space, but keeps quotes.
	}
}
