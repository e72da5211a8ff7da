package cli

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Drivers quote the store's address in their errors, and users paste errors into tickets, so messages go through
// hidePasswords. It must also work on malformed addresses, because those are the ones that cause errors.

const hidden = "xxxxx"

// hidePasswords masks the passwords of the store's address, and of any command-line argument that looks like an
// address.
func (a *app) hidePasswords(text string) string {
	for _, address := range append([]string{a.storeURL()}, a.commandLine...) {
		shown, passwords := splitPasswords(strings.TrimSpace(address))
		if len(passwords) == 0 {
			continue
		}
		text = strings.ReplaceAll(text, strings.TrimSpace(address), shown)
		for _, secret := range listSpellings(passwords) {
			// Masking a password such as "postgres" is pointless if the rest of the address shows the same word.
			if !strings.Contains(shown, secret) {
				text = strings.ReplaceAll(text, secret, hidden)
			}
		}
	}
	return text
}

// listSpellings returns every form in which a driver might print the passwords, longest first. That includes fragments,
// because a driver can mistake part of a password for the host or port of a malformed address.
func listSpellings(passwords []string) (all []string) {
	for _, password := range passwords {
		inQuery, _ := url.QueryUnescape(password)
		inPath, _ := url.PathUnescape(password)
		for _, form := range []string{password, inQuery, inPath} {
			quoted := strconv.Quote(form)
			all = append(all, form, quoted[1:len(quoted)-1])
			for _, part := range strings.FieldsFunc(form, func(c rune) bool { return strings.ContainsRune("/?#@&:,;='\" \t\r\n", c) }) {
				if len(part) >= 3 {
					all = append(all, part)
				}
			}
		}
	}
	slices.SortFunc(all, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	return slices.DeleteFunc(all, func(s string) bool { return s == "" })
}

var (
	// passwordName matches the name of a password parameter or setting, and nextSetting finds where its value ends.
	passwordName = regexp.MustCompile(`(?i)(?:passw(?:or)?d|pwd|pass|secret|token)\w*"?\s*(?:=|":)\s*`)
	nextSetting  = regexp.MustCompile(`^(?s:'(?:\\.|[^'\\])*'|\\.|.)*?([&;\s]\w+\s*=|$)`)
	// portOrPassword captures what follows the first colon. That is normally a port, but is the password if the URL has
	// lost its @.
	portOrPassword = regexp.MustCompile(`^[^:/?\[]*:([^?]+)`)
	ports          = regexp.MustCompile(`^\d{1,5}(,[^:/]+(:\d{1,5})?)*(/|$)`)
)

// splitPasswords returns the address with its passwords masked, and the passwords themselves.
func splitPasswords(address string) (shown string, passwords []string) {
	var places [][2]int
	for _, name := range passwordName.FindAllStringIndex(address, -1) {
		end := len(address)
		if m := nextSetting.FindStringSubmatchIndex(address[name[1]:]); m != nil {
			end = name[1] + m[2]
		}
		places = append(places, [2]int{name[1], end})
	}
	if from, to := findUserPassword(address); !slices.ContainsFunc(places, func(p [2]int) bool { return p[0] <= from && to <= p[1] }) {
		places = append(places, [2]int{from, to})
	}
	slices.SortFunc(places, func(a, b [2]int) int { return a[0] - b[0] })
	done := 0
	for _, place := range places {
		if place[0] == place[1] {
			continue
		}
		passwords = append(passwords, address[place[0]:place[1]])
		if place[0] >= done {
			shown += address[done:place[0]] + hidden
		}
		done = max(done, place[1])
	}
	return shown + address[done:], passwords
}

// findUserPassword returns the byte range of the password in USER:PASSWORD@. The range extends to the last @, because a
// password can contain any character.
func findUserPassword(address string) (from, to int) {
	scheme, _, _ := strings.Cut(address, ":")
	if isLocalScheme(strings.ToLower(scheme[strings.LastIndexByte(scheme, '=')+1:])) {
		return 0, 0
	}
	start := 0
	if strings.HasPrefix(address[len(scheme):], "://") {
		start = len(scheme) + len("://")
	}
	rest := address[start:]
	at := strings.LastIndexByte(rest, '@')
	if place, query, _ := strings.Cut(rest, "?"); strings.Contains(query, "=") && strings.LastIndexByte(place, '/') > strings.LastIndexByte(place, '@') &&
		(strings.Contains(place, "@") || hasPortsOnly(place)) {
		// An @ in the query belongs to a parameter.
		rest = place
		at = strings.LastIndexByte(place, '@')
	}
	if colon := strings.IndexByte(rest, ':'); colon >= 0 && colon < at {
		return start + colon + 1, start + at
	}
	m := portOrPassword.FindStringSubmatchIndex(rest)
	if start > 0 && at < 0 && !hasPortsOnly(rest) {
		return start + m[2], start + m[3]
	}
	return 0, 0
}

// hasPortsOnly reports whether every colon in a URL's host list is followed by a port.
func hasPortsOnly(hosts string) bool {
	m := portOrPassword.FindStringSubmatch(hosts)
	return len(m) < 2 || ports.MatchString(m[1])
}
