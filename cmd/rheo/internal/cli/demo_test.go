package cli

import (
	"bufio"
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

const (
	unorderedNotices = "overtakes its warning:\n     Taiwan all-clear, Alaska warning, Alaska all-clear, Taiwan warning\n"
	orderedNotices   = "isn't held up:\n     Alaska warning, Alaska all-clear, Taiwan warning, Taiwan all-clear\n"
)

// TestDemo checks the tour, and that its temporary directory is gone at the end.
func TestDemo(t *testing.T) {
	t.Parallel()
	var out, errs strings.Builder
	if code := Run(t.Context(), []string{"demo"}, nil, &out, &errs); code != exitDone {
		t.Fatalf("exit %d\n%s%s", code, &out, &errs)
	}
	contains(t, out.String(),
		"1,707 events appended in ", "The same file again, as after a lost connection: 0 appended, 1,707 known",
		"archive handled 1,707 events", "alarms has 1,707 left",
		unorderedNotices, orderedNotices,
		"rolls back:\n     the table has 0 rows, and the stream has 0 events", "commits:\n     the table has 1 row, and the stream has 1 event.",
		" handled in ", " of them had been printed before.", "The two processes together saw 1,707 IDs; alarms has 0 left",
		`3 attempts: magnitude "strong" is not a number`, "The handler was called 3 times; alarms has 0 left",
		"1 dead letter delivered again and handled; 0 left.\n     alarms has 0 left",
		"39 earthquakes of magnitude 5 and more", "M 6.4, 22km NNE of Hualian, Taiwan",
		"39 events delivered again, 39 handled, 39 of them strong.\n     alarms has 0 left", "archive has 1 left: the broken event",
	)
	for line := range strings.Lines(out.String()) {
		if n := len([]rune(strings.TrimRight(line, "\n"))); n > 80 {
			t.Errorf("%d characters: %s", n, line)
		}
	}
	_, dir, _ := strings.Cut(out.String(), "export RHEO_STORE=file:")
	dir, _, _ = strings.Cut(dir, "\n")
	if _, err := os.Stat(dir); dir == "" || !os.IsNotExist(err) {
		t.Errorf("%q is left behind: %v", dir, err)
	}
}

// TestDemoStays checks the tour with a store that stays.
func TestDemoStays(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	onAnyStore(t, func(s *shellOf) {
		contains(s.t, s.ok("demo"), "The store stays", orderedNotices, "The two processes together saw 1,707 IDs; alarms has 0 left")
		contains(s.t, s.ok("group", "info", "quakes", "alarms"), "0 events unfinished")
	})
}

// TestDemoWeb checks the command. The module internal/tests/browsertest looks at the page.
func TestDemoWeb(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	output, stdout := io.Pipe()
	var errs strings.Builder
	ended := make(chan int, 1)
	go func() {
		defer stdout.Close()
		ended <- Run(ctx, []string{"demo", "--web", "--listen", "127.0.0.1:0"}, nil, stdout, &errs)
	}()
	line, err := bufio.NewReader(output).ReadString('\n')
	if err != nil {
		t.Fatalf("%v: %s", err, &errs)
	}
	contains(t, getPage(t, strings.Fields(line)[1]), "Every earthquake gets its warning")
	stop()
	if code := <-ended; code != exitDone {
		t.Errorf("exit %d: %s", code, &errs)
	}
}
