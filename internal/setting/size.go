package setting

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
)

var byteSize = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?) ?(?:([KMGT])I?)?B?$`)

// ParseBytes parses a size such as 1048576, 512MiB or 1.5G. As in the nats command, GB and GiB both mean 2^30 bytes.
func ParseBytes(s string) (int64, error) {
	if m := byteSize.FindStringSubmatch(strings.ToUpper(Clean(s))); m != nil {
		n, err := strconv.ParseFloat(m[1], 64)
		if m[2] != "" {
			n *= math.Pow(1024, float64(1+strings.Index("KMGT", m[2])))
		}
		if err == nil && n >= 1 && n < 1<<62 {
			return int64(n), nil
		}
	}
	return 0, errors.New("use a positive size such as 512MiB or 8GiB")
}

// ParseLimit is like [ParseBytes], but also accepts any Go integer literal, such as 0 for a default.
func ParseLimit(s string) (int64, error) {
	if n, err := strconv.ParseInt(s, 0, 64); err == nil {
		return n, nil
	}
	return ParseBytes(s)
}
