// Package reasons groups dead letters by the text of their errors. It has no clock and does no I/O.
package reasons

import (
	"fmt"
	"hash/fnv"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// An error text does not say which of its parts are variable, and the group of a dead letter must not depend on the
// other dead letters, so the rules in this file are heuristics. When in doubt they keep a part: a cause that is split
// into two groups does less harm than two causes that are dropped as one.

const placeholder = "…"

var (
	// reasonTokens matches, in this order: text in double quotes, backquotes or single quotes that are not apostrophes,
	// an HTTP version, an email address, an IPv6 or MAC address, and a word or an identifier.
	reasonTokens = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|` + "`[^`]*`" + `|\B'[^']*'\B|HTTP/[\d.]+|[^\s"']+@[^\s"']+|` +
		`\b[[:xdigit:]]{1,4}(?::[[:xdigit:]]{0,4}){2,}\b|(?:\B-)?[[:alnum:]]+(?:[-_]+[[:alnum:]]+)*`)
	// compoundValue matches what remains of a value with several parts, such as an IP address or a time.
	compoundValue = regexp.MustCompile(`…(?:[-+.,:/_]*…)+`)
	// technicalTerm matches the common words that contain digits.
	technicalTerm = regexp.MustCompile(`^(?i:s3|ec2|k8s|x509|md5|(?:u?int|float|utf|sha|base|ipv|tcp|udp|http|oauth)\d{1,3})$`)

	// codeLabel matches a word that announces a status code, and reportLabel one that may do so.
	codeLabel   = regexp.MustCompile(`(?:status|code)$|^(?:https?|smtp|errno|error|err)$`)
	reportLabel = regexp.MustCompile(
		`^(?:answer(?:ed|s)?|return(?:ed|s)?|respon(?:ded|ds|se)|repl(?:ied|ies|y)|sa(?:id|ys)|g[ao][vt]e?|received|with|failed)$`)
	// errorLabel matches a word that announces a quoted error instead of a quoted value.
	errorLabel = regexp.MustCompile(`(?:error|err|message|msg|reason|status|code|cause|detail|body|response|said|says)$`)
	// idLabel matches a clause after which a bare number is more likely an ID than a status code.
	idLabel = regexp.MustCompile(`(?i)\b(?:id|unknown|no|not found|not exist|invalid|missing|duplicate)\b[^:]*[:=(\[ ]+$`)
)

// GroupOf returns the ID of the group for a kind and a reason.
func GroupOf(kind, reason string) string {
	h := fnv.New64a()
	_, _ = h.Write([]byte(kind + "\x00" + Normalize(reason)))
	return fmt.Sprintf("%012x", h.Sum64()>>16)
}

// Normalize replaces the parts that vary between occurrences of one error with a placeholder.
func Normalize(reason string) string {
	return compoundValue.ReplaceAllLiteralString(replaceValues(reason), placeholder)
}

func replaceValues(text string) string {
	var out strings.Builder
	end, label := 0, ""
	for _, span := range reasonTokens.FindAllStringIndex(text, -1) {
		token := text[span[0]:span[1]]
		c := surroundings{label: label, gap: text[end:span[0]], before: text[:span[0]], after: text[span[1]:]}
		out.WriteString(c.gap)
		out.WriteString(c.normalizeToken(token))
		end, label = span[1], strings.ToLower(strings.Trim(token, `"`))
		if strings.HasPrefix(token, "HTTP/") {
			label = "http"
		}
	}
	out.WriteString(text[end:])
	return out.String()
}

// surroundings is the text around a token.
type surroundings struct {
	label, gap    string // the previous token in lower case, and what separates the two
	before, after string
}

func (c surroundings) normalizeToken(token string) string {
	switch quote := token[:1]; {
	case strings.Contains("\"'`", quote):
		content := token[1 : len(token)-1]
		if c.isQuotedValue(content) {
			return quote + placeholder + quote
		}
		return quote + replaceValues(content) + quote
	case strings.HasPrefix(token, "HTTP/"), c.label == "sqlstate", c.isStatusCode(token):
		return token
	case strings.ContainsAny(token, "@:"):
		return placeholder
	}
	// An identifier keeps a leading word, such as the "order-" of "order-17".
	start := 0
	for part := range strings.SplitSeq(strings.ReplaceAll(token, "_", "-"), "-") {
		if isVariable(part) {
			if start == 1 && token[0] == '-' { // The minus sign belongs to the number.
				start = 0
			}
			return token[:start] + placeholder
		}
		start += len(part) + 1
	}
	return token
}

// isQuotedValue tells a value, such as a name or a URL, from a JSON key and from the quoted error of another system.
func (c surroundings) isQuotedValue(content string) bool {
	before := strings.TrimSpace(c.before)
	isKey := strings.HasPrefix(c.after, ":") && (strings.HasSuffix(before, "{") || strings.HasSuffix(before, ","))
	words := strings.Fields(content)
	isSentence := len(words) > 1 && slices.ContainsFunc(words, func(w string) bool { return 'a' <= w[0] && w[0] <= 'z' })
	followsColon := strings.HasSuffix(before, ":") && !idLabel.MatchString(c.before)
	return !isKey && !errorLabel.MatchString(c.label) && (!isSentence || !followsColon && !reportLabel.MatchString(c.label))
}

// isStatusCode tells the 404 of "status 404" or "GET /a: 404" from that of "order 404".
func (c surroundings) isStatusCode(token string) bool {
	if len(token) > 3 {
		return false
	}
	code, err := strconv.Atoi(token)
	if err != nil {
		return false
	}
	text := http.StatusText(code)
	isFailure := code >= 400 && code < 600
	standsAlone := c.label == "" || strings.HasSuffix(c.gap, " ") && strings.HasSuffix(strings.TrimSpace(c.gap), ":") ||
		strings.ContainsAny(c.gap, "([>")
	switch {
	case codeLabel.MatchString(c.label), text != "" && strings.HasPrefix(c.after, " "+text):
		return true
	case reportLabel.MatchString(c.label):
		return isFailure || code >= 300 && text != ""
	}
	return standsAlone && isFailure && text != "" && !idLabel.MatchString(c.before)
}

// isVariable reports whether a run of letters and digits is a number or a generated ID rather than a word.
func isVariable(s string) bool {
	if strings.ContainsAny(s, "0123456789") {
		return !technicalTerm.MatchString(s)
	}
	lower, runs := 0, 0
	for i, r := range s {
		if unicode.IsLower(r) {
			if lower++; i == 0 || !unicode.IsLower(rune(s[i-1])) {
				runs++
			}
		}
	}
	isHex := len(s) >= 8 && strings.Trim(s, "abcdefABCDEF") == ""
	// Random letters change their case about every second letter, and CamelCase names much less often.
	return isHex || len(s) >= 20 && lower == 0 || len(s) >= 12 && runs >= 3 && lower < 3*runs
}
