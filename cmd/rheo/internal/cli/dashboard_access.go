package cli

import (
	"crypto/sha256"
	"crypto/subtle"
	"net"
	"net/http"
	"os"
	"os/user"
	"regexp"
	"strings"
	"unicode"
)

const (
	dashboardPasswordVariable = "RHEO_DASHBOARD_PASSWORD"
	dashboardUser             = "admin"
)

// dashboardAccess says who may use "rheo dashboard", and for what. Package dashboard checks the host and origin of a
// request even if the password is right, because a browser also sends the password with other websites' requests.
type dashboardAccess struct {
	hosts         []string
	password      string // empty if there is no login
	hasProxyLogin bool
	canChange     bool
}

var domainName = regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`)

// normalizeHosts removes trailing dots, and rejects names that no request could match.
func (d *dashboardAccess) normalizeHosts() error {
	for i, host := range d.hosts {
		name := strings.TrimSuffix(host, ".")
		if !domainName.MatchString(name) && net.ParseIP(name) == nil {
			return usagef("--host needs one ASCII domain name without a scheme, port or path, such as rheo.example.com, not %q", host)
		}
		d.hosts[i] = name
	}
	return nil
}

func (d *dashboardAccess) readPassword() error {
	password, isSet := os.LookupEnv(dashboardPasswordVariable)
	// An empty variable usually means that a deployment's secret is missing, which must not turn off the login.
	if isSet && password == "" {
		return usagef("%s is set but empty; set a password, or unset the variable to run without one", dashboardPasswordVariable)
	}
	if strings.ContainsFunc(password, unicode.IsControl) {
		return usagef("%s contains a line break or another control character; remove it, because nobody could type it into a browser",
			dashboardPasswordVariable)
	}
	d.password = password
	return nil
}

// identifyUser returns the name under which the audit log records changes.
func (d *dashboardAccess) identifyUser() string {
	if d.password != "" {
		return dashboardUser
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "somebody"
}

// checkAddress refuses an address that other machines could reach without logging in.
func (d *dashboardAccess) checkAddress(address *net.TCPAddr) error {
	if d.password != "" || d.hasProxyLogin || address.IP.IsLoopback() {
		return nil
	}
	return usagef("anyone who can reach %s could read your events; set a password in %s, or pass --proxy-login if only a proxy "+
		"that does the login can reach the address", address, dashboardPasswordVariable)
}

// protect lets only the permitted users through to next.
func (d *dashboardAccess) protect(next http.Handler) http.Handler {
	switch {
	case d.password != "":
		return d.requirePassword(next)
	case d.hasProxyLogin:
		return next
	}
	return refuseForwarded(next)
}

// refuseForwarded keeps a proxy on this machine from passing strangers to a loopback address. It looks for the same
// headers as package dashboard does while it is closed.
func refuseForwarded(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip"} {
			if len(r.Header.Values(name)) > 0 {
				http.Error(w, "the dashboard has no login, so it refuses requests that a proxy has forwarded; set "+
					dashboardPasswordVariable+", or pass --proxy-login if the proxy does the login", http.StatusForbidden)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// requirePassword adds HTTP basic authentication to next.
func (d *dashboardAccess) requirePassword(next http.Handler) http.Handler {
	// We compare hashes because ConstantTimeCompare returns early if the lengths differ.
	want := sha256.Sum256([]byte(dashboardUser + ":" + d.password))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, password, _ := r.BasicAuth()
		got := sha256.Sum256([]byte(name + ":" + password))
		if subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
			w.Header().Set("WWW-Authenticate", `Basic realm="Rheo", charset="UTF-8"`)
			http.Error(w, "log in as "+dashboardUser+" with the dashboard's password", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
