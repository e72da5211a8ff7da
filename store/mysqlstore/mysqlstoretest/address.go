package mysqlstoretest

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"
)

// The driver reads only its own DSN, such as app:secret@tcp(db)/, and many users have a URL for the command line tool, such as
// mysql://app:secret@db/shop. The tool is another module, so it could share this code only through a public name.

// errInvalidURL replaces the error of the parser, which may have the password.
var errInvalidURL = errors.New("it is not a valid URL; write mysql://USER:PASSWORD@HOST:PORT/, and in the password %XX for everything except letters and digits")

// parseAddress reads a URL or a DSN.
func parseAddress(address string) (*mysql.Config, error) {
	if strings.HasPrefix(address, "mysql://") || strings.HasPrefix(address, "mariadb://") {
		return parseURL(address)
	}
	return mysql.ParseDSN(address)
}

// parseURL passes the parameters to the driver, except rheo_prefix and socket, which is the path of a Unix socket.
func parseURL(address string) (*mysql.Config, error) {
	u, err := url.Parse(address)
	if err != nil || strings.Contains(address, "#") || strings.Contains(u.Path, "@") { // a password with # or / would name another server
		return nil, errInvalidURL
	}
	query := u.Query()
	socket := query.Get("socket")
	query.Del("socket")
	query.Del("rheo_prefix") // the database is the test's own, so its tables need no other names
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
