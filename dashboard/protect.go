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

// The pages show untrusted payloads and keys to users who may be allowed to change things. Two defenses apply to every
// request: headers that forbid foreign scripts, and a check that the request did not come from another website.

// setSecurityHeaders tells the browser to load and run only our own files, in case a payload ever escapes HTML quoting.
func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; "+
		"form-action 'self'; base-uri 'none'; frame-ancestors 'self'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

// checkRequest guards against cross-site request forgery and DNS rebinding.
func (d *Dashboard) checkRequest(r *http.Request) error {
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
