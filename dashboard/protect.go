package dashboard

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// The pages show untrusted payloads and keys to users who may be allowed to change things. Three defenses apply to
// every request: headers that forbid foreign scripts, a check that the request did not come from another website, and,
// until the program opens the dashboard, a check that it came from this machine.

// setSecurityHeaders tells the browser to load and run only our own files, in case a payload ever escapes HTML quoting.
func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; "+
		"form-action 'self'; base-uri 'none'; frame-ancestors 'self'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

// errClosed is shown to strangers, so it must say nothing about the program or its store.
var errClosed = errors.New("the dashboard answers only requests from its own machine that no proxy has forwarded; " +
	"to open it to others, put it behind your login and set Options.Hosts or Options.User")

// isOpen ignores an empty host, which usually comes from a missing environment variable.
func (o *Options) isOpen() bool {
	return o.User != nil || slices.ContainsFunc(o.Hosts, func(host string) bool { return host != "" })
}

// isLocal reports whether a request was made on this machine. A proxy on this machine connects from a loopback address
// too, so any header that names the proxy's client disqualifies the request, whatever its value.
func isLocal(r *http.Request) bool {
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip"} {
		if len(r.Header.Values(name)) > 0 {
			return false
		}
	}
	client, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && client.Addr().IsLoopback()
}

// checkRequest guards against strangers, cross-site request forgery and DNS rebinding.
func (d *Dashboard) checkRequest(r *http.Request) error {
	if !d.options.isOpen() && !isLocal(r) {
		return errClosed
	}
	if err := d.protector.Check(r); err != nil {
		return errors.New("the request comes from another website")
	}
	host := r.Host
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	isHost := func(name string) bool { return strings.EqualFold(name, host) }
	if err == nil || host == "localhost" || slices.ContainsFunc(d.options.Hosts, isHost) {
		return nil
	}
	return fmt.Errorf("the dashboard does not answer to the name %q; if it is yours, add it to Options.Hosts, "+
		"or pass it to rheo dashboard with --host", host)
}
