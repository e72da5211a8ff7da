//go:build unix

package cli

import (
	"fmt"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestCommandsOnPages visits the dashboard's pages, and checks every command that they print. A command that changes
// something must have the same effect as its button, each on its own copy of the store, after more events have failed. A
// command that lists something must print the page's rows.
func TestCommandsOnPages(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	shown := newSQLite(t)
	shown.connectTo(func(c *connection) {
		fillOrders(t, c)
		fillOddStream(t, c)
		fillPrices(t, c)
	})
	shown.openMail().fillForPages()
	tour := &commandTour{t: t, shown: shown, pages: shown.servePages(), effects: make(map[string]*effect), seen: make(map[string]bool)}
	paths := listTourPages(tour.pages)
	for _, path := range paths { // open all pages before the later events arrive
		tour.pages.get("", path)
		for _, confirmation := range tour.listConfirmations(path) {
			tour.pages.get("operator", confirmation)
		}
	}
	tour.later = shown.copyStore(t)
	tour.later.connectTo(func(c *connection) { addLaterFailures(t, c) })
	tour.later.openMail().insert("bob", exportArgs{})
	tour.unchanged = tour.later.describeStore()
	for _, path := range paths {
		tour.visit(path)
	}
	for kind := range pageCommands {
		if !tour.seen[kind] {
			t.Errorf("no page has printed rheo %s", kind)
		}
	}
	for search, want := range map[string]int{"connection refused": 10, "tax service: connection refused": 50, "": 4} {
		page := tour.pages.get("operator", "confirm?action=discard&stream=orders&group=billing&reason="+url.QueryEscape(search))
		if got := tour.runCommand(findCommands(page)[0]).changes; len(got) != want {
			t.Errorf("the command for the reason %q discards %d dead letters, want %d", search, len(got), want)
		}
	}
}

func listTourPages(pages *servedPages) []string {
	const billing = "stream=orders&group=billing"
	odd := url.Values{"stream": {oddStream}, "group": {oddGroup}}.Encode()
	paths := []string{
		"", "dead-letters?" + billing, "group?" + billing, "letters?" + billing, "dead-letters?" + odd, "group?" + odd,
		"group?group=paused&stream=" + url.QueryEscape(oddStream), "letters?stream=prices&group=index",
		"confirm?action=discard&event=0-1&event=0-2&event=0-4&event=1-1&event=1-2&" + billing,
		"scheduled?stream=orders", "scheduled?" + odd, "stream?stream=orders", "stream?stream=short&key=a", "find?q=rice",
		"jobs", "jobs?stream=mail:low", "jobs?status=failed", "jobs?key=ada&since=1h", "jobs?key=" + url.QueryEscape(oddKey),
		"jobs?field=payload.email&op=%3D&value=ada", "cancel-jobs?key=bob",
	}
	for _, search := range []string{"key=c-1", "type=moved", "since=1h", "before=1h", "field=payload.zip&op=%3D&value=10115", "field=key&op=in&value=c-1,c-2"} {
		paths = append(paths, "letters?"+search+"&"+billing, "stream?stream=orders&"+search, "replay?"+search+"&"+billing)
	}
	for _, search := range []string{"failed-since=1h", "error=tax", "error=REFUSED", "error=refused", "error=-", "error=tax&reason=tax+service:+connection+refused"} {
		paths = append(paths, "letters?"+search+"&"+billing)
	}
	for _, key := range []string{oddKey, "--confirm", "line\nbreak"} {
		search := "?key=" + url.QueryEscape(key) + "&" + odd
		paths = append(paths, "letters"+search, "stream"+search, "confirm"+search+"&action=pause-key", "confirm"+search+"&action=retry-key")
	}
	// These events have the same ID as one in the other partition.
	for _, at := range findAllIn(pages.get("", "stream?stream=orders&field=payload.error&op=%3D&value=has+a+twin"), eventRowID) {
		paths = append(paths, "stream?stream=orders&event="+at, "group?"+billing+"&event="+at, "dead-letters?of-stream=orders&of-group=billing&event="+at)
	}
	for _, id := range findAllIn(pages.get("", "jobs?key=ada"), jobRowID) {
		paths = append(paths, "job?id="+id)
	}
	return append(paths, findAllIn(pages.get("", "stream?stream=orders"), regexp.MustCompile(`href="([^"]*)"[^>]*>Older`))...)
}

// pageCommands has the check for each kind of command that a page prints outside of a confirmation.
var pageCommands = map[string]func(tour *commandTour, page, command string){
	"redrive": nil, "discard": nil, "give-up": nil, "replay": nil, "cancel": nil, "group pause": nil, "group resume": nil,
	"jobs retry": nil, "jobs cancel": nil, "retry-now": nil, // nil means that it must do what a button does

	"query": (*commandTour).checkQuery, "jobs": (*commandTour).checkJobs, "jobs show": (*commandTour).checkJob,
	"trace": (*commandTour).checkTrace, "dead-letters": (*commandTour).checkRuns,
}

var (
	printedCommand = regexp.MustCompile(`<code>(rheo [^<]*)</code>`)
	hiddenCommand  = regexp.MustCompile(`(?s)<div class="any-order">.*?</code>`) // shown only after the choice "out of order"
	commandKind    = regexp.MustCompile(`^rheo ((?:group|stream) \S+|jobs (?:show|retry|cancel)\b|\S+)`)
	buttonLink     = regexp.MustCompile(`<a class="btn[^"]*" href="([^"]*)" data-dialog`)
	eventRowID     = regexp.MustCompile(`<tr id="e(\d+-\d+)"`)
	jobRowID       = regexp.MustCompile(`<td><a href="job\?id=([^"]*)"`)
	postedForm     = regexp.MustCompile(`(?s)<form[^>]* method="post" action="([^"]*)"[^>]*>(.*?)</form>`)
	hiddenField    = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)
	// wholeGroupRetry is the advice for a failing group, which speaks of no particular events.
	wholeGroupRetry = regexp.MustCompile(`^rheo retry-now (orders billing|-- .*)$`)
)

func findAllIn(page string, pattern *regexp.Regexp) (found []string) {
	for _, match := range pattern.FindAllStringSubmatch(page, -1) {
		found = append(found, html.UnescapeString(match[1]))
	}
	return found
}

func findCommands(page string) []string {
	page = hiddenCommand.ReplaceAllString(page, "")
	return findAllIn(page, printedCommand)
}

type servedPages struct {
	t *testing.T
	*dashboard.Dashboard
	opened map[[2]string]string // by user and path
}

// servePages serves the store until the test ends.
func (s *shellOf) servePages() *servedPages {
	s.t.Helper()
	c := value((&app{stores: storeKinds, stderr: s.t.Output()}).connect(s.t.Context(), s.store, creating))(s.t)
	d := dashboard.New(c.Client, &dashboard.Options{
		User: func(r *http.Request) string { return r.Header.Get("User") }, Logger: slog.New(slog.DiscardHandler),
	})
	s.t.Cleanup(func() {
		d.Close()
		must(s.t, c.close())
	})
	return &servedPages{s.t, d, make(map[[2]string]string)}
}

func (p *servedPages) send(user, method, path string, form url.Values) string {
	path, _, _ = strings.Cut(path, "#")
	r := httptest.NewRequestWithContext(p.t.Context(), method, "http://localhost/"+path, strings.NewReader(form.Encode()))
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("User", user)
	w := httptest.NewRecorder()
	p.ServeHTTP(w, r)
	return w.Body.String()
}

// get returns a page as it was when it was first opened.
func (p *servedPages) get(user, path string) string {
	key := [2]string{user, path}
	if p.opened[key] == "" {
		p.opened[key] = p.send(user, http.MethodGet, path, nil)
	}
	return p.opened[key]
}

type commandTour struct {
	t         *testing.T
	shown     *shellOf // the store that the pages show
	later     *shellOf // the same store when somebody acts
	unchanged []string // describes later
	pages     *servedPages
	effects   map[string]*effect // by the command, or by the URL of the confirmation
	seen      map[string]bool    // kinds of commands
}

type effect struct {
	changes []string
	output  string // of the command, or the page that follows the button
}

// listConfirmations returns the pages to which a page's buttons lead, or the page itself if it is a confirmation.
func (tour *commandTour) listConfirmations(path string) []string {
	page := tour.pages.get("operator", path)
	if strings.Contains(page, `<section class="ask">`) {
		return []string{path}
	}
	return findAllIn(page, buttonLink)
}

func (tour *commandTour) visit(path string) {
	tour.t.Helper()
	var buttons []*effect
	for _, confirmation := range tour.listConfirmations(path) {
		buttons = append(buttons, tour.checkConfirmation(confirmation))
		if confirmation == path {
			return
		}
	}
	page := tour.pages.get("", path)
	if len(buttons)+len(findCommands(page)) == 0 {
		tour.t.Errorf("%s has neither a button nor a command:\n%s", path, page)
	}
	for _, command := range findCommands(page) {
		switch check := tour.findCheck(command); {
		case check != nil && path != "": // the overview has no list to compare with
			check(tour, page, command)
		case wholeGroupRetry.MatchString(command) || path == "":
			tour.runCommand(command)
		default:
			got := tour.runCommand(command).changes
			if !slices.ContainsFunc(buttons, func(e *effect) bool { return slices.Equal(e.changes, got) }) {
				tour.t.Errorf("%s has no button that does the same as %s:\n%s", path, command, strings.Join(got, "\n"))
			}
		}
	}
}

func (tour *commandTour) findCheck(command string) func(tour *commandTour, page, command string) {
	tour.t.Helper()
	kind := commandKind.FindStringSubmatch(command)[1]
	tour.seen[kind] = true
	check, ok := pageCommands[kind]
	if !ok {
		tour.t.Fatalf("a page prints a new kind of command, which needs a check in this test: %s", command)
	}
	return check
}

// checkConfirmation compares a confirmation's button with its command, and returns the button's effect.
func (tour *commandTour) checkConfirmation(path string) *effect {
	t := tour.t
	t.Helper()
	if known := tour.effects[path]; known != nil {
		return known
	}
	page := tour.pages.get("operator", path)
	form := postedForm.FindStringSubmatch(page)
	if form == nil { // there is nothing to act on
		return &effect{}
	}
	fields := make(url.Values)
	for _, field := range hiddenField.FindAllStringSubmatch(form[2], -1) {
		fields.Add(html.UnescapeString(field[1]), html.UnescapeString(field[2]))
	}
	if strings.Contains(form[2], `<input name="key" required`) {
		fields.Set("key", "KEY") // the command's placeholder
	}
	button := tour.measure(func(s *shellOf) string {
		return s.servePages().send("operator", http.MethodPost, html.UnescapeString(form[1]), fields)
	})
	tour.effects[path] = button
	commands := findCommands(page)
	if len(commands) != 1 {
		t.Errorf("%s has the commands %q, want one", path, commands)
		return button
	}
	tour.findCheck(commands[0])
	command := tour.runCommand(commands[0])
	if !slices.Equal(command.changes, button.changes) {
		t.Errorf("%s\n%s\nonly the button: %q\nonly the command: %q", path, commands[0],
			subtractLines(button.changes, command.changes), subtractLines(command.changes, button.changes))
	}
	// After a redrive that has left overtaken dead letters, the page and the command must give the same advice.
	for _, advice := range findCommands(button.output) {
		suggested := suggestedCommand.FindStringSubmatch(command.output)
		if suggested == nil {
			t.Fatalf("%s does not advise %s:\n%s", commands[0], advice, command.output)
		}
		expect(t, "the advice after "+path, splitCommand(t, advice), splitCommand(t, suggested[1])[2:]...) // without --store
	}
	return button
}

func subtractLines(lines, others []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) })
}

// measure lets act change a copy of the later store.
func (tour *commandTour) measure(act func(*shellOf) string) *effect {
	e := new(effect)
	tour.t.Run("copy", func(t *testing.T) { // which closes and removes the copy at its end
		s := tour.later.copyStore(t)
		e.output = act(s)
		after := s.describeStore()
		for _, line := range subtractLines(tour.unchanged, after) {
			e.changes = append(e.changes, "no longer: "+line)
		}
		e.changes = append(e.changes, subtractLines(after, tour.unchanged)...)
	})
	return e
}

func (tour *commandTour) runCommand(command string) *effect {
	if tour.effects[command] == nil {
		tour.effects[command] = tour.measure(func(s *shellOf) string {
			r := s.paste(command)
			isRefused := strings.Contains(r.stderr, "not redriven") || strings.Contains(r.stderr, "rescheduled") // like the button
			if r.code != exitDone && !isRefused {
				s.t.Errorf("%s: exit %d: %s", command, r.code, r.stderr)
			}
			return r.stdout + r.stderr
		})
	}
	return tour.effects[command]
}

// paste runs a command after bash has split it into words, and answers yes. The flags come first.
func (s *shellOf) paste(command string, flags ...string) result {
	s.t.Helper()
	return s.answer("y\n", append(flags, splitCommand(s.t, command)...)...)
}

func splitCommand(t *testing.T, command string) []string {
	t.Helper()
	words := value(exec.CommandContext(t.Context(), "bash", "-c", `rheo() { printf '%s\0' "$@"; }; `+command).Output())(t)
	return strings.Split(strings.TrimSuffix(string(words), "\x00"), "\x00")
}

func (tour *commandTour) readOutput(command string, flags ...string) string {
	tour.t.Helper()
	r := tour.shown.paste(command, flags...)
	if r.code != exitDone {
		tour.t.Errorf("%s: exit %d: %s", command, r.code, r.stderr)
	}
	return r.stdout
}

func (tour *commandTour) checkRuns(_, command string) { tour.readOutput(command) }

func (tour *commandTour) checkQuery(page, command string) {
	var got []string
	for _, e := range events(tour.t, tour.readOutput(command, "--json")) {
		got = append(got, fmt.Sprint(e.Partition, "-", e.Sequence))
	}
	want := findAllIn(page, eventRowID)
	if strings.Contains(command, "--kept") {
		want = []string{"0-1"} // the search, on the dead letters that have left the log
	}
	slices.Sort(got)
	slices.Sort(want)
	expect(tour.t, command, got, want...)
}

func (tour *commandTour) checkJobs(page, command string) {
	var got, want []string
	for _, job := range decodeEach[jobLine](tour.t, tour.readOutput(command, "--json")) {
		got = append(got, job.ID)
	}
	for _, id := range findAllIn(page, jobRowID) {
		want = append(want, value(url.QueryUnescape(id))(tour.t))
	}
	expect(tour.t, command, got, want...)
}

func (tour *commandTour) checkJob(page, command string) {
	job := decodeEach[jobLine](tour.t, tour.readOutput(command, "--json"))[0]
	contains(tour.t, page, job.ID, string(job.Status))
}

// checkTrace checks the command that is meant to search further than the page.
func (tour *commandTour) checkTrace(page, command string) {
	output := tour.readOutput(command)
	found := regexp.MustCompile(`ID ([\w-]+)`).FindAllStringSubmatch(output, -1)
	if !slices.ContainsFunc(found, func(match []string) bool { return !strings.Contains(page, match[1]) }) {
		tour.t.Errorf("%s finds no more than the page", command)
	}
}

func TestCommandsOfTheEmptyDashboard(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	for _, command := range findCommands(s.servePages().get("", "")) {
		if r := s.paste(command); r.code != exitDone {
			t.Errorf("%s: %+v", command, r)
		}
	}
	s.ok("group", "info", "orders", "billing")
}

// TestAdviceOfDiagnosisIsKnown covers the findings that a small store cannot provoke. Their commands apply to a whole group
// or a whole key, as their texts say. One that selects events belongs in TestCommandsOnPages.
func TestAdviceOfDiagnosisIsKnown(t *testing.T) {
	t.Parallel()
	known := []string{
		"pending", "dead-letters", "retry-now", "redrive", "group seek", "group resume", "group resume --key", "group set --rate",
		"group set --rate-per-key", "group set --max-concurrent", "group set --max-per-key", "group set --ordering",
	}
	call := regexp.MustCompile(`\.command\("([^"]+)"(?:, "--([^"]+)")?`)
	var found []string
	for _, file := range value(filepath.Glob("../../../../diagnosis/*.go"))(t) {
		for _, match := range call.FindAllStringSubmatch(string(value(os.ReadFile(file))(t)), -1) {
			advice := strings.TrimSuffix(match[1]+" --"+match[2], " --")
			cmd, rest, err := new(app).newRootCommand().Find(strings.Fields(match[1]))
			if err != nil || len(rest) > 0 || match[2] != "" && cmd.Flag(match[2]) == nil {
				t.Errorf("%s advises rheo %s, which doesn't exist", file, advice)
			}
			found = append(found, advice)
		}
	}
	slices.Sort(found)
	slices.Sort(known)
	expect(t, "advice", slices.Compact(found), known...)
}
