package cli

import (
	"html"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
)

func TestDashboard(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.createOne(s.t)
		for _, canChange := range []bool{false, true} {
			args := []string{"dashboard", "--listen", "127.0.0.1:0"}
			want := "rheo --store " + quoteWord(s.store) + " group pause n g"
			if canChange {
				args, want = append(args, "--allow-changes"), "<button class=\"primary\" data-once>Pause</button>"
			}
			p := s.start(args...)
			url := p.line()
			page := getPage(s.t, url+"confirm?action=pause&stream=n&group=g")
			contains(s.t, page, "1 event is unfinished", want)
			if !canChange && strings.Contains(page, `method="post"`) {
				s.t.Error("the page has a button that changes something")
			}
			for path, want := range map[string]string{
				"": "has no consumer", "stream?stream=n&event=0-1": "Status in each group", "group?stream=n&group=g": "1</b> not reached",
				"dead-letters": "No dead letters", "replay?stream=n&group=g": "Replay events to g",
			} {
				contains(s.t, getPage(s.t, url+path), want)
			}
			if err := p.Process.Signal(os.Interrupt); err != nil {
				s.t.Fatal(err)
			}
			if lines, code := p.rest(); code != exitDone || len(lines) > 0 {
				s.t.Errorf("exit %d: %s %s", code, lines, &p.stderr)
			}
		}
		s.refused(exitFailed, "Choose another address", "dashboard", "--listen", "127.0.0.1:99999")
	})
}

func getPage(t *testing.T, url string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{DisableKeepAlives: true}
	response, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	if response.StatusCode != http.StatusOK {
		t.Errorf("%s: %s", url, response.Status)
	}
	return html.UnescapeString(string(page))
}
