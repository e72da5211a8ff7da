package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Users paste their database address from wherever they keep it, and it often isn't a URL. This file works out which
// store they mean:
//
//	postgres://app@db/shop         a URL
//	host=db user=app               a PostgreSQL connection string
//	app:secret@tcp(db:3306)/shop   a MySQL DSN
//	shop.db                        a SQLite file

var (
	urlScheme        = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+]*:`)
	postgresSettings = regexp.MustCompile(`^[a-z_]+\s*=`)
	mysqlDataSource  = regexp.MustCompile(`(?s)^(.*@)?(tcp[46]?|unix)(\(.*\))?/|^[^/]*@/`)
	sqliteFile       = regexp.MustCompile(`^[^:]*\.(db|sqlite3?)(\?|$)`)
)

// schemeAliases maps the URL schemes of other tools to ours.
var schemeAliases = map[string]string{"sqlite3": "sqlite", "mariadb": "mysql", "unix": "redis"}

// parseAddress parses a URL or a driver's connection string. The result's scheme identifies the kind of store, and is
// empty if the format is not recognized.
func parseAddress(address string) (r request) {
	r.url = strings.Trim(strings.TrimLeft(address, " \t"), "\r\n")
	if text := strings.TrimSpace(r.url); len(text) > 1 && strings.ContainsAny(text[:1], `"'`) && text[len(text)-1] == text[0] {
		r.url = text[1 : len(text)-1] // Docker keeps the quotes from a .env file
	}
	scheme := urlScheme.FindString(r.url)
	r.scheme = strings.ToLower(strings.TrimSuffix(scheme, ":"))
	r.location = r.url[len(scheme):]
	if isLocalScheme(r.scheme) {
		r.scheme = strings.TrimSuffix(r.scheme, "3")
		if file, _, _ := strings.Cut(r.location, "?"); r.scheme == "file" && isRegularFile(findLocalPath(file, isRegularFile)) {
			r.scheme = "sqlite" // SQLite drivers also use file:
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

func (r request) isConnectionString() bool { return r.location == r.url }

// findLocalPath converts the text after a scheme to a path, by dropping a leading "//" and expanding "~". If a store
// exists at the path as written, that path wins.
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

func (r request) findDirectory() (string, error) {
	dir := findLocalPath(r.location, func(dir string) bool { return isRegularFile(filepath.Join(dir, "rheo.db")) })
	if dir == "" {
		return "", usagef("--store %s: needs a directory, as in %s", r.scheme, defaultStore)
	}
	return dir, nil
}
