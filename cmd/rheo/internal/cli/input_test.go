package cli

import (
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestFlagsIgnoreCapitals(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n", "--partitions", "1")
	flags := []string{"--id=order", "--key=customer", "--type=kind", "--time=day"}
	s.stdin = "ORDER,Customer,KIND,DAY,TOTAL\n1,ada,placed,2026-01-02,7\n"
	s.ok(append([]string{"append", "n", "--number=total"}, flags...)...)
	s.stdin = `[{"ORDER":2,"customer":"bob","CUSTOMER":"no","Kind":"paid","Day":"2026-01-03"}]`
	s.ok(append([]string{"append", "n"}, flags...)...)
	contains(t, s.ok("query", "n", "--json"), `"id":"1","type":"placed","key":"ada"`, `"TOTAL":7}`, `"id":"2","type":"paid","key":"bob"`)

	s.stdin = `{"A":{"B":"reminder"}}`
	s.ok("append", "n", "--delay=1h", "--name=a.b")
	contains(t, s.ok("scheduled", "n"), "reminder")

	s.stdin = "Total,TOTAL\n1,2\n"
	for _, flag := range []string{"--id", "--key", "--type", "--time", "--number"} {
		s.refused(exitFailed, flag+` total: "total" could mean "TOTAL" or "Total"`, "append", "n", flag, "total")
	}
	// A condition stays exact, because it can select the events to erase.
	contains(t, s.run("query", "n", "--where", "payload.total = 7").stderr, "did you mean TOTAL?")
}

func TestImportOfLargePayloads(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "from")
	s.ok("stream", "create", "to")
	// A plain export writes DEL as an escape of six bytes.
	payload := rheo.JSON(strings.Repeat("\x7f", 3<<20) + `"}\`)
	s.stdin = string(rheo.JSON(rheo.Event{ID: "a", Payload: payload})) + "\n" + `{"id":"b","payload":1}`
	s.ok("import", "from")
	s.stdin = s.ok("export", "from", "-", "--plain")
	contains(t, s.ok("import", "to"), "imported 2 events")
	contains(t, s.ok("import", "from"), "2 were there already")
}
