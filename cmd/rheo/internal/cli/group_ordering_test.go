package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
)

func (s *shellOf) expectOrdering(group string, want rheo.Ordering, isDefault bool) rheo.GroupConfig {
	s.t.Helper()
	var info groupWithLimits
	s.json(&info, "group", "info", "orders", group)
	if info.Config.Ordering != want || info.HasDefaultOrdering != isDefault {
		s.t.Errorf("group %s has the ordering %q, by default: %v; want %q, %v", group, info.Config.Ordering, info.HasDefaultOrdering, want, isDefault)
	}
	return info.Config
}

func TestGroupIsOrderedByKeyUntilSomebodyChooses(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "orders")
		for i, c := range []struct {
			command, flags string
			want           rheo.Ordering
		}{
			{"create", "--max-per-key 2", rheo.OrderingNone},
			{"set", "--max-per-key 2", rheo.OrderingNone},
			{"create", "--ordering none", rheo.OrderingNone},
			{"set", "--ordering partition", rheo.OrderingPartition},
			{"set", "--ordering key", rheo.OrderingKey},
			{"set", "--strict-order", rheo.OrderingKey},
		} {
			group := fmt.Sprint("g", i)
			s.ok("group", "create", "orders", group)
			s.expectOrdering(group, rheo.OrderingKey, true)
			s.ok(slices.Concat([]string{"group", c.command, "orders", group}, strings.Fields(c.flags))...)
			s.expectOrdering(group, c.want, false)
		}
	})
}

func TestFlagsImplyTheOrderingOfANewGroup(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "orders")
	s.ok("group", "create", "orders", "strict", "--strict-order")
	if config := s.expectOrdering("strict", rheo.OrderingKey, false); !config.StrictOrder {
		t.Errorf("the group has %+v", config)
	}
	s.ok("group", "create", "orders", "limited", "--max-per-key", "2")
	if config := s.expectOrdering("limited", rheo.OrderingNone, false); config.MaxPerKey != 2 {
		t.Errorf("the group has %+v", config)
	}
}
