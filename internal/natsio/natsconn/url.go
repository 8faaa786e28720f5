package natsconn

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/setting"
)

// RedactURLs returns the URLs without their credentials, or "" if they cannot be parsed.
func RedactURLs(urls string) string {
	_, public, _ := parseURLs(urls)
	return public
}

// parseURLs splits a comma-separated list of URLs, and also returns the list without credentials. An error quotes a URL
// only if the list has no credentials, because the end of a password cannot be found in a malformed URL.
func parseURLs(urls string) (servers []string, public string, err error) {
	if setting.Clean(urls) == "" {
		urls = nats.DefaultURL
	}
	var shown []string
	for _, server := range setting.List(urls) {
		u, err := parseURL(server)
		switch {
		case err != nil && strings.Contains(urls, "@"):
			return nil, "", fmt.Errorf("NATS URL %d of the list cannot be used: write nats://user:password@host:port, "+
				"without a path, and percent-encode special characters in the login", len(servers)+1)
		case err != nil:
			return nil, "", err
		}
		u.User = nil
		servers, shown = append(servers, server), append(shown, u.String())
	}
	if len(servers) == 0 {
		return nil, "", errors.New("the list of NATS URLs is empty")
	}
	return servers, strings.Join(shown, ","), nil
}

func parseURL(server string) (*url.URL, error) {
	full := server
	if !strings.Contains(full, "://") {
		full = "nats://" + full
	}
	u, err := url.Parse(full)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the NATS URL: %w: use nats://host:port, and commas between several", err)
	}
	if _, err := strconv.ParseUint(cmp.Or(u.Port(), "0"), 10, 16); err != nil {
		return nil, fmt.Errorf("NATS URL %.200s: the port is greater than 65535", u)
	}
	web := u.Scheme == "ws" || u.Scheme == "wss"
	switch {
	case !web && strings.Trim(u.Path, "/") != "":
		return nil, fmt.Errorf("the NATS URL %.200q has a path: use nats://host:port", server)
	case !web && u.Scheme != "nats" && u.Scheme != "tls", u.Hostname() == "":
		return nil, fmt.Errorf("NATS URL %.200s: use nats://host:port, tls://host:port, ws://host:port or wss://host:port", u)
	case strings.Trim(u.Hostname(), "0123456789") == "": // The resolver would take a bare port for an IP address.
		return nil, fmt.Errorf("NATS URL %.200s: the host is missing: use nats://127.0.0.1:%s", u, u.Hostname())
	case strings.ContainsAny(u.Hostname(), ":;$*") && !isIP(u.Hostname()): // The resolver would fail too, but only after 10 s.
		return nil, fmt.Errorf("NATS URL %.200s: the host cannot be %.200q: use nats://host:port, and commas between several", u, u.Hostname())
	case strings.Contains(u.Host+u.Path+u.RawQuery+u.Fragment, "@"): // The password contains one of /?#.
		return nil, errors.New("a NATS URL has its login in the wrong place")
	}
	return u, nil
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}
