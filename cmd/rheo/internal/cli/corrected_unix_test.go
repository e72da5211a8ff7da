//go:build unix

package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/docpages"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

const wrongOrder = `{"id":"o-17","type":"order.placed","key":"alice","payload":{"total":-5},"metadata":{"tenant":"t-17"}}`

func (s *shellOf) importWrongOrder() {
	s.ok("stream", "create", "orders")
	s.stdin = wrongOrder
	s.ok("import", "orders")
}

func TestGuideCorrectsAnEvent(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newSQLite(t)
	s.importWrongOrder()
	s.ok("group", "create", "orders", "billing", "--start", "end")
	shell := newDocShell(t)
	shell.exports += "export RHEO_STORE='" + s.store + "'\n"
	pages := docpages.Read(t, docsRoot)
	guide := slices.IndexFunc(pages, func(p docpages.Page) bool { return p.Path == "docs/guides/failures.md" })
	for _, command := range pages[guide].Commands() {
		if !strings.Contains(command.Text, "corrected.json") {
			continue
		}
		if output, err := shell.runLine(t, command.Text); err != nil {
			t.Fatalf("%s: %v\n%s", command.Text, err, output)
		}
	}
	contains(t, s.ok("consume", "orders", "billing", "--drain", "--json"),
		`"id":"o-17b"`, `"type":"order.placed"`, `"key":"alice"`, `"payload":{"total":175}`, `"tenant":"t-17"`)
}

func TestAppendPointsToImport(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.importWrongOrder()
	s.ok("stream", "create", "archive")
	s.stdin = s.ok("query", "orders", "--json")
	file := writeFile(t, "order.json", s.stdin)
	for input, advice := range map[string]string{"-": "import archive\n", file: "import archive " + file + "\n"} {
		r := s.run("append", "archive", input)
		if r.code != exitDone || r.stdout != "appended 1 event to stream archive; 0 were there already\n" || !strings.HasSuffix(r.stderr, advice) {
			t.Errorf("append from %s: %+v", input, r)
		}
	}
	contains(t, s.ok("query", "archive", "--where", "payload.payload.total = -5"), "o-17")
	contains(t, s.run("append", "archive", file, "--key", "total").stderr, "import archive", "nothing was appended")

	for _, other := range []string{wrongOrder, `{"stream":"stdout","sequence":1,"payload":"text"}`, `"id"`} {
		s.stdin = other
		if r := s.run("append", "archive"); r.code != exitDone || r.stderr != "" {
			t.Errorf("append of %s: %+v", other, r)
		}
	}
}
