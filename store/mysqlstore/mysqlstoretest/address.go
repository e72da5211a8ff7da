package mysqlstoretest

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"
)

// The driver accepts only its own DSN format, such as app:secret@tcp(db)/, but many users already have a URL for the
// rheo command, such as mysql://app:secret@db/shop. The command has its own parser, because it is a separate module and
// could share this one only if it were exported.

// errInvalidURL replaces the URL parser's error, which may contain the password.
var errInvalidURL = errors.New("it is not a valid URL; write mysql://USER:PASSWORD@HOST:PORT/, and in the password %XX for everything except letters and digits")

func parseAddress(address string) (*mysql.Config, error) {
	if strings.HasPrefix(address, "mysql://") || strings.HasPrefix(address, "mariadb://") {
		return parseURL(address)
	}
	return mysql.ParseDSN(address)
}

// parseURL passes all parameters on to the driver, except rheo_prefix and socket (the path of a Unix socket).
func parseURL(address string) (*mysql.Config, error) {
	u, err := url.Parse(address)
	// An unescaped # or / in the password would make the URL name the wrong server.
	if err != nil || strings.Contains(address, "#") || strings.Contains(u.Path, "@") {
		return nil, errInvalidURL
	}
	query := u.Query()
	socket := query.Get("socket")
	query.Del("socket")
	query.Del("rheo_prefix") // the test has its own database, so the default prefix will do
	query.Set("tls", cmp.Or(query.Get("tls"), "preferred"))
	server := net.JoinHostPort(cmp.Or(u.Hostname(), "localhost"), cmp.Or(u.Port(), "3306"))
	config, err := mysql.ParseDSN("tcp(" + server + ")/?" + query.Encode())
	if err != nil {
		return nil, err
	}
	if socket != "" {
		config.Net = "unix"
		config.Addr = socket
	}
	config.User = u.User.Username()
	config.Passwd, _ = u.User.Password()
	return config, nil
}
