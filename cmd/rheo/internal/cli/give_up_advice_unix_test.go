//go:build unix

package cli

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/backlog"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestGiveUpAdviceWorks pastes the commands that give-up prints, and restarts the service in the middle.
func TestGiveUpAdviceWorks(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ownFilter := rheo.Filter{
		Types: []string{placed, reminder}, Since: time.Date(2020, time.March, 1, 0, 0, 0, 0, time.UTC),
		Where: []rheo.Condition{{Field: "metadata.sales channel", Op: "!=", Value: "Bob's <test>"}},
	}
	byKey := []string{"--key", acme}
	byType := []string{"--type", reminder}
	cases := []struct {
		name   string
		config rheo.GroupConfig
		flags  []string
		follow func(s *shop, output string)
	}{
		{"key", rheo.GroupConfig{}, byKey, followPause},
		{"key with a filter", rheo.GroupConfig{Filter: ownFilter, Ordering: rheo.OrderingKey}, byKey, followPause},
		{"key and type", rheo.GroupConfig{Filter: ownFilter, Revision: 1}, append(byKey, byType...), followPause},
		{"key in an ordered partition", rheo.GroupConfig{Ordering: rheo.OrderingPartition}, byKey, followFilter},
		{"key and type in an ordered partition", rheo.GroupConfig{Ordering: rheo.OrderingPartition}, append(byKey, byType...), followErase(1)},
		{"type", rheo.GroupConfig{}, byType, followFilter},
		{"type with a filter and a revision", rheo.GroupConfig{Filter: ownFilter, Revision: 1}, byType, followFilter},
		{"type with a filter and no revision", rheo.GroupConfig{Filter: ownFilter}, byType, followErase(5)},
	}
	for _, kind := range shopStores {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for _, c := range cases {
				t.Run(c.name, func(t *testing.T) {
					t.Parallel()
					playInShop(t, kind, func(s *shop) {
						s.config = c.config
						s.startBusy()
						s.add("bad", 300, acme, reminder)
						output := s.rheo(append([]string{"give-up", "orders", "billing"}, c.flags...)...)
						contains(t, output, "gave up 0 events", "This leaves 300 matching events that the group has not reached yet.")
						c.follow(s, output)
						s.restart()
						s.awaitHandled(s.add("good", 1, acme, reminder)...)
						s.checkNeverRun("bad")
						if !c.config.Filter.Since.IsZero() {
							s.add("foreign", 1, acme, "order.viewed")
							s.checkNeverRun("foreign")
						}
					})
				})
			}
		})
	}
}

func followPause(s *shop, output string) {
	steps := s.listAdvised(output, 3)
	s.paste(steps[0])
	s.fixHandler()
	s.restart()
	s.await("give-up leaves nothing", func() bool { return !strings.Contains(s.paste(steps[1]), "leave") })
	s.paste(steps[2])
}

func followFilter(s *shop, output string) {
	steps := s.listAdvised(output, 4)
	s.paste(steps[0])
	s.paste(steps[1])
	s.fixHandler()
	s.restart()
	s.paste(steps[2])
	s.paste(steps[3])
}

// followErase follows only the last of the advised commands.
func followErase(commands int) func(*shop, string) {
	return func(s *shop, output string) {
		erase := s.listAdvised(output, commands)[commands-1]
		contains(s.t, s.paste(strings.Replace(erase, "TIME", "1h", 1)), "erased 300 events")
		s.fixHandler()
	}
}

func TestGiveUpSaysWhatItLeaves(t *testing.T) {
	t.Parallel()
	for _, kind := range shopStores {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			playInShop(t, kind, func(s *shop) {
				s.config.Filter.Types = []string{placed, reminder}
				s.start()
				s.add("finished", 3, acme, placed)
				s.rheo("wait", "orders", "billing")
				release := s.hang("running")
				s.add("running", 1, acme, placed)
				s.await("the handler runs", func() bool { return s.countCalls("running") == 1 })
				contains(t, s.rheo("give-up", "orders", "billing", "--key", acme), "This leaves 1 matching event that is in flight", "--in-flight")
				release()
				s.rheo("wait", "orders", "billing")
				s.stopAll()

				s.rheo("group", "pause", "orders", "billing")
				s.add("waiting", 5, acme, placed)
				s.add("excluded", 7, acme, "order.viewed")
				s.schedule("tomorrow", acme, placed)
				s.schedule("other", "other", placed)
				var result struct{ Left backlog.Left }
				output := s.rheo("give-up", "orders", "billing", "--key", acme, "--json")
				must(t, json.NewDecoder(strings.NewReader(output)).Decode(&result))
				if want := (backlog.Left{NotReached: 5, Scheduled: 1}); result.Left != want {
					t.Errorf("left %+v, want %+v", result.Left, want)
				}
				steps := s.listAdvised(output, 5)
				contains(t, s.paste(steps[4]), "erased 1 event")
				contains(t, s.rheo("scheduled", "orders"), "other")
				for _, flags := range [][]string{nil, {"--key", "nobody"}, {"--key", acme, "--reason", "timeout"}} {
					if output := s.rheo(append([]string{"give-up", "orders", "billing"}, flags...)...); strings.Contains(output, "leave") {
						t.Errorf("%q selects nothing that is left", flags)
					}
				}
				s.paste(steps[3])
				s.start()
			})
		})
	}
}

func TestGiveUpStopsCounting(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newSQLite(t)
	s.ok("stream", "create", "jobs")
	s.ok("group", "create", "jobs", "workers", "--ordering", "none")
	s.stdin = strings.Repeat(`{"customer":"acme"}`+"\n", 10_050)
	s.ok("append", "jobs", "--key", "customer")
	r := s.run("give-up", "jobs", "workers", "--key", "acme")
	if r.code != exitDone || r.stdout != "gave up 0 events of stream jobs in group workers\n" {
		t.Errorf("scripts see %+v", r)
	}
	contains(t, r.stderr, "This leaves at least ", "start one")
	if strings.Contains(r.stderr, "10,050") {
		t.Errorf("the command has read the whole backlog: %s", r.stderr)
	}
}

func TestFilterThatFlagsCannotExpress(t *testing.T) {
	t.Parallel()
	filter := &rheo.Filter{Where: []rheo.Condition{{Field: "key", Op: "!=", Value: 7}}} // --where would compare with "7"
	if flags, ok := formatFilter(filter); ok {
		t.Errorf("%q would store a different filter", flags)
	}
}
