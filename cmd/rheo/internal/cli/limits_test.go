package cli

import (
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
)

func TestRateFlags(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.ok("group", "create", "n", "g", "--rate", "1/h", "--rate-per-key", "1/d", "--ordering", "none")
		s.stdin = `{"k":"ann"}` + "\n" + `{"k":"ann"}`
		s.ok("append", "n", "--key", "k")
		s.ok("consume", "n", "g", "--limit", "1")
		contains(s.t, s.ok("group", "info", "n", "g"), "at most 1/h for the group and 1/d for each key", "(whole group)", "rate 1/h", "ann", "rate 1/d")
		for _, command := range [][]string{{"lag"}, {"lag", "n", "g"}, {"group", "list", "n"}} {
			contains(s.t, s.ok(command...), `n/g has reached its rate limit of 1/h, and is delaying the key "ann" (rate 1/d)`)
		}
		for _, bad := range []string{"10", "0/s", "ten/s", "10/0s", ""} {
			if r := s.run("group", "set", "n", "g", "--rate", bad); r.code == 0 || !strings.Contains(r.stderr, "10/s") {
				s.t.Errorf("--rate %q: %+v", bad, r)
			}
		}
		contains(s.t, s.ok("group", "set", "n", "g", "--rate", "none", "--rate-per-key", "none"), "changed group g")
		s.ok("consume", "n", "g", "--limit", "1")
	})
}

func TestMaxConcurrentFlag(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.ok("group", "create", "n", "g", "--max-concurrent", "1")
		s.stdin = "{}\n{}\n{}"
		s.ok("append", "n")
		s.ok("consume", "n", "g", "--limit", "3")
		contains(s.t, s.ok("group", "info", "n", "g"), "at most 1 handler at once")
		for _, bad := range []string{"0", "10001", "five"} {
			s.refused(exitUsage, "--max-concurrent", "group", "set", "n", "g", "--max-concurrent", bad)
		}
		contains(s.t, s.ok("group", "set", "n", "g", "--max-concurrent", "none"), "changed group g")
		if info := s.ok("group", "info", "n", "g"); strings.Contains(info, "at once") {
			s.t.Errorf("the limit is still there: %s", info)
		}
	})
}

func TestPauseOfOneKey(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.ok("group", "create", "n", "g", "--ordering", "none")
		s.stdin = `{"k":"ann"}` + "\n" + `{"k":"gone"}` + "\n" + `{"k":"bob"}`
		s.ok("append", "n", "--key", "k")
		if r := s.run("group", "pause", "n", "g", "--key", ""); r.code == 0 {
			s.t.Errorf("an empty key was accepted: %+v", r)
		}
		contains(s.t, s.ok("group", "pause", "n", "g", "--key", "ann", "--key", "gone", "--reason", "unpaid"), `key "ann" of group g of stream n is paused: "unpaid"`)
		contains(s.t, s.ok("consume", "n", "g", "--limit", "1"), "bob")
		contains(s.t, s.ok("group", "info", "n", "g"), "when resumed", "paused: unpaid")
		contains(s.t, s.ok("pending", "n", "g", "--key", "ann"), "waits with its key (paused: unpaid)")
		contains(s.t, s.ok("retry-now", "n", "g", "--key", "ann"), "0 events")
		contains(s.t, s.ok("give-up", "n", "g", "--key", "gone", "--confirm"), "gave up 1 event")
		contains(s.t, s.ok("group", "resume", "n", "g", "--key", "ann"), "is not paused")
		contains(s.t, s.ok("consume", "n", "g", "--limit", "1"), "ann")
		var info groupWithLimits
		s.json(&info, "group", "info", "n", "g")
		if want := (rheo.Limit{Key: "gone", Kind: rheo.LimitPause, Reason: "unpaid"}); len(info.Limits) != 1 || info.Limits[0] != want || info.Name != "g" {
			s.t.Errorf("the JSON has %+v", info)
		}
	})
}

func TestAdviceForAnErasedKey(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.ok("group", "create", "n", "g")
		s.ok("group", "pause", "n", "g", "--key", "ann", "--reason", "unpaid")
		s.ok("erase", "n", "--key", "ann", "--confirm")
		contains(s.t, s.ok("lag"), "pass the key that was erased", "group resume n g --key KEY")
		s.ok("group", "resume", "n", "g", "--key", "ann")
		if out := s.ok("lag"); strings.Contains(out, "paused") {
			s.t.Errorf("the advice has not ended the pause: %s", out)
		}
	})
}

func TestPendingEventNamesItsLimit(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.ok("group", "create", "n", "g", "--rate-per-key", "1/d", "--ordering", "none")
		s.stdin = `{"k":"ann"}` + "\n" + `{"k":"ann"}`
		s.ok("append", "n", "--key", "k")
		s.ok("consume", "n", "g", "--limit", "1")
		contains(s.t, s.ok("pending", "n", "g"), "waits with its key (rate 1/d)")
		s.ok("group", "set", "n", "g", "--rate-per-key", "none")
		s.ok("group", "pause", "n", "g", "--reason", "repair")
		contains(s.t, s.ok("pending", "n", "g"), "waits with its group (paused: repair)")
	})
}
