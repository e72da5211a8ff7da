package cli

import (
	"cmp"
	"io"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

const testDashboardPassword = "correct:hörse battery"

// dashboardRequest is a request as a proxy forwards it.
type dashboardRequest struct {
	route  string // the method and path
	login  string // USER:PASSWORD
	host   string // default: rheo.example.com
	header string // NAME: VALUE
}

func (d dashboardRequest) send(t *testing.T, url string) *http.Response {
	t.Helper()
	method, path, _ := strings.Cut(d.route, " /")
	r, err := http.NewRequestWithContext(t.Context(), method, url+path, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = cmp.Or(d.host, "rheo.example.com")
	if name, password, ok := strings.Cut(d.login, ":"); ok {
		r.SetBasicAuth(name, password)
	}
	if name, value, ok := strings.Cut(d.header, ": "); ok {
		r.Header.Set(name, value)
	}
	transport := &http.Transport{DisableKeepAlives: true}
	response, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	return response
}

func TestDashboardWithPassword(t *testing.T) {
	const admin = "admin:" + testDashboardPassword
	t.Setenv(dashboardPasswordVariable, testDashboardPassword)
	s := newShell(t)
	s.createOne(t)
	p := s.start("dashboard", "--listen", "127.0.0.1:0", "--allow-changes", "--host", "rheo.example.com", "--host", "Ops.example.com.")
	url := p.line()
	question, err := io.ReadAll(dashboardRequest{route: "GET /confirm?action=pause&stream=n&group=g", login: admin}.send(t, url).Body)
	if err != nil {
		t.Fatal(err)
	}
	route := []string{"POST /pause?stream=n&group=g"}
	for _, field := range regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`).FindAllStringSubmatch(string(question), -1) {
		route = append(route, field[1]+"="+field[2])
	}
	pause := strings.Join(route, "&")

	for _, r := range []dashboardRequest{
		{route: "GET /"},
		{route: "GET /", host: "localhost"},
		{route: "GET /", header: "Accept: text/event-stream"},
		{route: "GET /payload?stream=n&event=0-1"},
		{route: "GET /healthz/"}, // the dashboard routes by the last segment, so this is the overview
		{route: pause},
	} {
		for _, login := range []string{"", "admin:", "admin:correct", admin + "x", "root:" + testDashboardPassword} {
			r.login = login
			response := r.send(t, url)
			if response.StatusCode != http.StatusUnauthorized || !strings.HasPrefix(response.Header.Get("WWW-Authenticate"), "Basic ") {
				t.Errorf("%+v: %s, want a request to log in", r, response.Status)
			}
		}
	}
	for r, want := range map[dashboardRequest]int{
		{route: "GET /"}: http.StatusOK,
		{route: "GET /", host: "ops.example.com:8443"}:              http.StatusOK,
		{route: "GET /", header: "X-Forwarded-For: 198.51.100.7"}:   http.StatusOK,
		{route: "GET /", host: "other.example.com"}:                 http.StatusForbidden,
		{route: "GET /", header: "Accept: text/event-stream"}:       http.StatusOK,
		{route: pause, header: "Sec-Fetch-Site: same-site"}:         http.StatusForbidden,
		{route: pause, header: "Origin: https://other.example.com"}: http.StatusForbidden,
		{route: pause, header: "Origin: https://rheo.example.com"}:  http.StatusSeeOther,
	} {
		r.login = admin
		response := r.send(t, url)
		if response.StatusCode != want {
			t.Errorf("%+v: %s, want %d", r, response.Status, want)
		}
	}
	health := dashboardRequest{route: "GET /healthz", host: "other.example.com"}.send(t, url)
	body, err := io.ReadAll(health.Body)
	if err != nil || health.StatusCode != http.StatusOK || string(body) != "ok\n" {
		t.Errorf("/healthz: %s %q, error %v", health.Status, body, err)
	}

	log := terminateDashboard(t, p)
	if strings.Count(log, "user admin") != 1 || strings.Contains(log, testDashboardPassword) {
		t.Errorf("want one change by admin and no password in the log:\n%s", log)
	}
	contains(t, log, "stream n", "group g")
}

// terminateDashboard sends SIGTERM, expects a clean exit, and returns the log.
func terminateDashboard(t *testing.T, p *process) string {
	t.Helper()
	if err := p.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	lines, code := p.rest()
	if code != exitDone || len(lines) > 0 {
		t.Errorf("exit %d: %s %s", code, lines, &p.stderr)
	}
	return p.stderr.String()
}

func TestDashboardStopsWhileBrowserIsConnected(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	p := s.start("dashboard", "--listen", "127.0.0.1:0")
	url := p.line()
	unused, err := net.Dial("tcp", strings.Trim(strings.TrimPrefix(url, "http:"), "/"))
	if err != nil {
		t.Fatal(err)
	}
	defer unused.Close()
	updates := dashboardRequest{route: "GET /", host: "localhost", header: "Accept: text/event-stream"}.send(t, url)

	log := terminateDashboard(t, p)
	if log != "" {
		t.Errorf("the dashboard did not stop quietly: %s", log)
	}
	body, err := io.ReadAll(updates.Body)
	if err != nil {
		t.Errorf("the live updates were cut off: %v", err)
	}
	contains(t, string(body), "data: ")
}

func TestDashboardRefusesBadAccessSettings(t *testing.T) {
	const listen = "--listen=127.0.0.1:99999" // fails instead of serving if a setting is accepted
	s := newShell(t)
	for _, host := range []string{"", "https://rheo.example.com", "rheo.example.com:443", "example.com/rheo", "*.example.com", "a,b"} {
		s.refused(exitUsage, "--host needs", "dashboard", listen, "--host", host)
	}
	for password, want := range map[string]string{"": "set but empty", testDashboardPassword + "\n": "line break"} {
		t.Setenv(dashboardPasswordVariable, password)
		r := s.run("dashboard", listen)
		if r.code != exitUsage || !strings.Contains(r.stderr, want) || strings.Contains(r.stderr, testDashboardPassword) {
			t.Errorf("password %q: %+v, want a usage error with %q", password, r, want)
		}
	}
}

func TestDashboardNeedsLoginBeyondLoopback(t *testing.T) {
	t.Parallel()
	for address, isExposed := range map[string]bool{"127.0.0.1:80": false, "[::1]:80": false, "[::]:80": true, "192.0.2.1:80": true} {
		for _, access := range []dashboardAccess{{}, {hosts: []string{"rheo.example.com"}}, {password: "secret"}, {hasProxyLogin: true}} {
			err := access.checkAddress(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)))
			wantsError := isExposed && access.password == "" && !access.hasProxyLogin
			if (err != nil) != wantsError {
				t.Errorf("%s with %+v: got %v, want an error: %t", address, access, err, wantsError)
			}
		}
	}
	s := newShell(t) // it has no store, so the command would fail before it listens if it accepted an address
	for _, address := range []string{"", ":0", "0.0.0.0:0"} {
		s.refused(exitUsage, dashboardPasswordVariable, "dashboard", "--listen", address)
	}
}

func TestDashboardBehindProxyWithoutPassword(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	for flags, want := range map[string]int{
		"":                        http.StatusForbidden,
		"--allow-changes":         http.StatusForbidden,
		"--host rheo.example.com": http.StatusForbidden,
		"--proxy-login":           http.StatusOK,
	} {
		p := s.start(strings.Fields("dashboard --listen localhost:0 " + flags)...)
		url := p.line()
		for _, header := range []string{"X-Forwarded-For: 198.51.100.7", "Forwarded: for=198.51.100.7", "X-Real-IP: 198.51.100.7"} {
			page := dashboardRequest{route: "GET /", host: "localhost", header: header}.send(t, url)
			health := dashboardRequest{route: "GET /healthz", header: header}.send(t, url)
			if page.StatusCode != want || health.StatusCode != http.StatusOK {
				t.Errorf("%q with %s: the page is %s and /healthz is %s, want %d and 200", flags, header, page.Status, health.Status, want)
			}
			body := value(io.ReadAll(page.Body))(t)
			if want == http.StatusForbidden {
				contains(t, string(body), dashboardPasswordVariable, "--proxy-login")
			}
		}
		terminateDashboard(t, p)
	}
}
