//go:build unix

package cli

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestTraceAndWaitTellUnhandledEventsApart(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "orders")
		s.ok("append", "orders", writeFile(s.t, "order.json", `{"id":"4711","type":"placed","who":"ann"}`), "--id", "id", "--type", "type", "--key", "who")
		s.ok("group", "create", "orders", "ledger", "--ordering", "none")
		s.ok("group", "create", "orders", "refunds", "--type", "refunded")
		s.ok("group", "create", "orders", "late", "--start", "end")
		s.ok("group", "create", "orders", "tax", "--ordering", "none")
		s.ok("consume", "orders", "ledger", "--until-empty")
		s.ok("consume", "orders", "refunds", "--until-empty")
		s.ok("consume", "orders", "tax", "--limit", "1", "--exec", "exit 65")
		contains(s.t, s.ok("trace", "ann"), "placed, ID 4711, key ann", "tax      dead letter since")
		s.ok("discard", "orders", "tax", "--id", "4711", "--confirm")

		states := map[string]string{"late": "before the group's start", "refunds": "excluded by its filter", "tax": "handled or discarded"}
		text := s.ok("trace", "4711")
		contains(s.t, text, "ledger   finished")
		for group, want := range states {
			contains(s.t, text, fmt.Sprintf("%-7s  %s", group, want))
			for _, flags := range [][]string{nil, {"--key", "ann"}} {
				waited := s.ok(append([]string{"wait", "orders", group, "--id", "4711"}, flags...)...)
				if !strings.Contains(waited, want) || strings.Contains(waited, "finished") {
					s.t.Errorf("wait for %s: %s", group, waited)
				}
			}
		}
		var trace rheo.Trace
		s.json(&trace, "trace", "4711")
		if len(trace.Events) != 1 || trace.Events[0].Groups[3].State != rheo.StateHandledOrDiscarded {
			s.t.Errorf("the trace is %+v", trace)
		}
		for code, args := range map[int][]string{exitFailed: {"trace", "4712"}, exitUsage: {"trace", ""}} {
			if r := s.run(args...); r.code != code || !strings.Contains(r.stderr, "correlation ID") {
				s.t.Errorf("%q: exit %d\n%s", args, r.code, r.stderr)
			}
		}
	})
}

func TestTraceFitsTerminal(t *testing.T) {
	t.Parallel()
	failed := rheo.EventState{Group: "billing", State: rheo.StateFailed, Attempts: 2, Error: "\x1b[2J" + strings.Repeat("the bank says no ", 9)}
	var effects []*rheo.TracedEvent
	for i := 40; i > 0; i-- {
		e := rheo.Event{ID: fmt.Sprint("step-", i), Stream: "steps", Timestamp: time.Now(), Metadata: map[string]string{"causation_id": fmt.Sprint("step-", i-1)}}
		effects = []*rheo.TracedEvent{{Event: e, Groups: []rheo.EventState{failed}, Effects: effects}}
	}
	p := &treePrinter{width: terminalWidth}
	p.printEvent(effects[0], "", "")
	contains(t, p.text.String(), "└─ ID step-40", "step-39\n", "failed 2 times")
	for line := range strings.SplitSeq(p.text.String(), "\n") {
		if utf8.RuneCountInString(line) > terminalWidth || strings.Contains(line, "\x1b") {
			t.Fatalf("the line %q does not suit a terminal", line)
		}
	}
}

func TestGroupInfoListsIdleProcesses(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "g")
	contains(t, s.ok("group", "info", "n", "g"), "consumers: none")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	exited := make(chan int)
	go func() {
		exited <- Run(ctx, s.args([]string{"consume", "n", "g", "--exec", "true", "--concurrency", "17"}), strings.NewReader(""), io.Discard, io.Discard)
	}()
	row := regexp.MustCompile(`consumers:\nPROCESS .*\n(\S+ +){4}17 +\d+s ago\n`)
	await.Within(t, patience, "the process is listed", func() bool { return row.MatchString(s.ok("group", "info", "n", "g")) })
	stop()
	<-exited
}

// A consumer gives the store only a second to note that it has stopped, so this needs simulated time.
func TestGroupInfoDropsAProcessThatHasStopped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := onCall{t, memstore.New(nil)}
		o.run("stream", "create", "n")
		o.run("group", "create", "n", "g")
		group := rheo.New(o.store, &rheo.Options{ProcessName: "web-1"}).Stream("n").Group("g")
		consumer := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { return nil }, nil)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		exited := make(chan error, 1)
		go func() { exited <- consumer.Run(ctx) }()
		synctest.Wait()
		contains(t, o.run("group", "info", "n", "g"), "web-1")
		stop()
		must(t, <-exited)
		contains(t, o.run("group", "info", "n", "g"), "consumers: none")
	})
}
