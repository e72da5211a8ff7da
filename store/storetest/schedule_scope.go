package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

// These cases cover which scheduled event a call finds, and how much of it a replacement changes.
func scheduleScopeCases() []testCase {
	return addNeed(scheduler, []testCase{
		{name: "an event is not scheduled again while the log has it", run: scheduledAgainAfterTrim},
		{name: "a scheduled event is replaced as a whole, alone or in a batch", run: scheduledIsReplacedWhole},
		{name: "the next scheduled time is found for each of many streams", run: nextScheduledOfMany},
	})
}

func scheduledIsReplacedWhole(s *subject) {
	s.createStream(1)
	version := func(name string, n int) rheo.ScheduledEvent {
		return rheo.ScheduledEvent{At: s.timeAfter(time.Duration(n) * time.Hour), Name: name, Event: rheo.Event{
			ID: fmt.Sprint(name, n), Type: fmt.Sprint("type", n), Timestamp: keptTime(int64(n)),
			Metadata: map[string]string{fmt.Sprint("name", n): "value"}, Payload: rheo.JSON(n),
		}}
	}
	describe := func(events ...rheo.ScheduledEvent) (texts []string) {
		for i := range events {
			e := &events[i]
			texts = append(texts, fmt.Sprint(e.At.UTC(), e.ID, " ", e.Type, e.Timestamp.UTC(), e.Metadata, string(e.Payload)))
		}
		return texts
	}
	s.schedule(version("a", 1), version("b", 2))
	s.schedule(version("a", 3), version("b", 4))
	equalList(s, "events after a batch", describe(s.listScheduled()...), describe(version("a", 3), version("b", 4)))
	s.schedule(version("a", 5))
	equalList(s, "events after a single one", describe(s.listScheduled()...), describe(version("b", 4), version("a", 5)))
	want := version("a", 5).Event
	want.Stream = s.stream.Name()
	want.Sequence = 2
	equal(s, "events appended", s.appendDueAfter(5*time.Hour), 2)
	equal(s, "the appended event", string(rheo.JSON(s.readPartition(0)[1])), string(rheo.JSON(want)))
}

// A store may list all streams that have scheduled events, instead of looking up many. The case asks for all streams,
// and then for all but the one at either end.
func nextScheduledOfMany(s *subject) {
	var names []string
	due := make(map[string]time.Time)
	for i := range 12 {
		other := s.siblingStream(fmt.Sprint(i))
		other.createStream(1)
		names = append(names, other.stream.Name())
		due[names[i]] = other.schedule(s.laterEvents(time.Duration(i+1)*time.Hour, "a")...)[0].At
	}
	for _, asked := range [][]string{names, names[1:], names[:len(names)-1]} {
		next, _, err := s.store.(rheo.Scheduler).NextScheduled(s.Context(), asked)
		s.noError(err)
		equal(s, "streams with scheduled events", len(next), len(asked))
		for _, name := range asked {
			s.checkTime("next time of "+name, next[name], due[name])
		}
	}
}

// The log has lost the first of the IDs, and begins with the second.
func scheduledAgainAfterTrim(s *subject) {
	s.createStream(1)
	s.appendEvents(newEvents("a", "b", "c")...)
	s.trimAll(1)
	s.schedule(s.laterEvents(time.Hour, "a", "b", "c")...)
	s.checkScheduled("a")
}
