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
	hosts     []string
	password  string // empty if there is no login
	canChange bool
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

// requirePassword adds HTTP basic authentication to next, if a password is set.
func (d *dashboardAccess) requirePassword(next http.Handler) http.Handler {
	if d.password == "" {
		return next
	}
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

func (a *app) warnIfExposed(address net.Addr, access *dashboardAccess) {
	if access.password != "" {
		return
	}
	if tcp, ok := address.(*net.TCPAddr); ok && tcp.IP.IsLoopback() {
		return
	}
	verbs := "read"
	if access.canChange {
		verbs = "read, replay and discard"
	}
	a.printNote("Warning: anyone who can reach %s can %s your events.\nSet %s to require a password.",
		address, verbs, dashboardPasswordVariable)
}
