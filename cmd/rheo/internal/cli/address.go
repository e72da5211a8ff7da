package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// People copy the address of their database from wherever they have it, and that is often no URL. This file finds out
// which store is meant:
//
//	postgres://app@db/shop         a URL
//	host=db user=app               PostgreSQL's own form
//	app:secret@tcp(db:3306)/shop   the form of the MySQL driver
//	shop.db                        a SQLite file

var (
	urlScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+]*:`)
	// postgresSettings matches the start of "host=db user=app", and mysqlDataSource "app:secret@tcp(db:3306)/shop".
	postgresSettings = regexp.MustCompile(`^[a-z_]+\s*=`)
	mysqlDataSource  = regexp.MustCompile(`(?s)^(.*@)?(tcp[46]?|unix)(\(.*\))?/|^[^/]*@/`)
	sqliteFile       = regexp.MustCompile(`^[^:]*\.(db|sqlite3?)(\?|$)`)
)

// schemeAliases has the names that other tools give to stores.
var schemeAliases = map[string]string{"sqlite3": "sqlite", "mariadb": "mysql", "unix": "redis"}

// parseAddress is the reader for the addresses of all stores. It reads a URL, or a connection string of a driver. It returns the kind
// of store as a scheme, and the rest; the scheme is empty if the address has no known form.
func parseAddress(address string) (r request) {
	r.url = strings.Trim(strings.TrimLeft(address, " \t"), "\r\n")
	if text := strings.TrimSpace(r.url); len(text) > 1 && strings.ContainsAny(text[:1], `"'`) && text[len(text)-1] == text[0] {
		r.url = text[1 : len(text)-1] // as Docker passes it on from a .env file
	}
	scheme := urlScheme.FindString(r.url)
	r.scheme = strings.ToLower(strings.TrimSuffix(scheme, ":"))
	r.location = r.url[len(scheme):]
	if isLocalScheme(r.scheme) {
		r.scheme = strings.TrimSuffix(r.scheme, "3")
		if file, _, _ := strings.Cut(r.location, "?"); r.scheme == "file" && isRegularFile(findLocalPath(file, isRegularFile)) {
			r.scheme = "sqlite" // the drivers of SQLite write file:, too
		}
		return r
	}
	r.url = strings.TrimSpace(r.url)
	r.location = strings.TrimSpace(r.location)
	switch {
	case strings.HasPrefix(r.location, "//") && scheme != "":
		r.url = r.scheme + ":" + r.location
		if alias, ok := schemeAliases[r.scheme]; ok {
			r.scheme = alias
		}
	case postgresSettings.MatchString(r.url):
		r.scheme = "postgres"
		r.location = r.url
	case mysqlDataSource.MatchString(r.url):
		r.scheme = "mysql"
		r.location = r.url
	case sqliteFile.MatchString(r.url):
		r.scheme = "sqlite"
		r.location = r.url
	}
	return r
}

func isLocalScheme(scheme string) bool {
	return scheme == "file" || scheme == "embedded" || scheme == "sqlite" || scheme == "sqlite3"
}

// isConnectionString reports whether the address is in a driver's own form, and not a URL.
func (r request) isConnectionString() bool { return r.location == r.url }

// findLocalPath returns the path that follows a scheme. Two slashes do not make it absolute, and ~ is the home directory. But if
// there is a store at the path as it is written, that one counts.
func findLocalPath(location string, isStore func(path string) bool) string {
	if strings.HasPrefix(location, "///") || !isStore(location) {
		location = strings.TrimPrefix(location, "//")
		if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(location, "~/") {
			return filepath.Join(home, location[2:])
		}
	}
	return location
}

func isRegularFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// findDirectory returns the directory of a file store.
func (r request) findDirectory() (string, error) {
	dir := findLocalPath(r.location, func(dir string) bool { return isRegularFile(filepath.Join(dir, "rheo.db")) })
	if dir == "" {
		return "", usagef("--store %s: needs a directory, as in %s", r.scheme, defaultStore)
	}
	return dir, nil
}
