package cli

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Drivers repeat the address of a store in their errors, and people paste errors into tickets. So messages pass
// hidePasswords, which replaces the passwords by xxxxx. That must also work for an address that is broken, because
// those cause the errors.

const hidden = "xxxxx"

// hidePasswords removes passwords from a text: those of the store, and those of everything on the command line that looks like the
// address of a store.
func (a *app) hidePasswords(text string) string {
	for _, address := range append([]string{a.storeURL()}, a.commandLine...) {
		shown, passwords := splitPasswords(strings.TrimSpace(address))
		if len(passwords) == 0 {
			continue
		}
		text = strings.ReplaceAll(text, strings.TrimSpace(address), shown)
		for _, secret := range listSpellings(passwords) {
			// If the rest of the address has the same word, such as postgres, hiding it helps nobody.
			if !strings.Contains(shown, secret) {
				text = strings.ReplaceAll(text, secret, hidden)
			}
		}
	}
	return text
}

// listSpellings returns each form in which a driver may print the passwords, the longest first. If an address is broken, a driver
// takes a part of the password for a host or a port.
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
	// passwordName matches what stands before a password in a query or in a list of settings, and nextSetting what follows it.
	passwordName = regexp.MustCompile(`(?i)(?:passw(?:or)?d|pwd|pass|secret|token)\w*"?\s*(?:=|":)\s*`)
	nextSetting  = regexp.MustCompile(`^(?s:'(?:\\.|[^'\\])*'|\\.|.)*?([&;\s]\w+\s*=|$)`)
	// portOrPassword matches what follows the user in a URL that has lost its @.
	portOrPassword = regexp.MustCompile(`^[^:/?\[]*:([^?]+)`)
	ports          = regexp.MustCompile(`^\d{1,5}(,[^:/]+(:\d{1,5})?)*(/|$)`)
)

// splitPasswords returns an address without its passwords, and the passwords.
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

// findUserPassword returns where USER:PASSWORD@ has the password. That is everything up to the last @, because it may contain any
// character.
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
		// a later @ belongs to a parameter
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

// hasPortsOnly reports whether each colon in the hosts of a URL stands before a port.
func hasPortsOnly(hosts string) bool {
	m := portOrPassword.FindStringSubmatch(hosts)
	return len(m) < 2 || ports.MatchString(m[1])
}
