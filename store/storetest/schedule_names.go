package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

// A scheduled event is known by its name within its stream, and by its ID for as long as the log has that ID.

func scheduleNameCases() []testCase {
	return addNeed(scheduler, []testCase{
		{name: "events that are scheduled in another stream are left alone", run: scheduledInOtherStream},
		{name: "a scheduled event is replaced with all of its content", run: scheduledIsReplacedWhole},
		{name: "an event is not scheduled again while the log has it", run: scheduledAgainAfterTrim},
	})
}

func scheduledInOtherStream(s *subject) {
	other := s.client.Stream("other")
	for _, stream := range []*rheo.Stream{other, s.stream} {
		s.stream = stream
		s.createStream(1)
		s.schedule(s.laterEvents(time.Hour, "appended", "cancelled", "erased")...)
	}
	equal(s, "cancelled", s.cancel("", "cancelled"), true)
	erased, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"erased"}})
	s.noError(err)
	equal(s, "events erased", erased, 1)
	equal(s, "events appended", s.appendDueAfter(time.Hour), 1)
	s.stream = other
	s.checkScheduled("appended", "cancelled", "erased")
}

func scheduledIsReplacedWhole(s *subject) {
	s.createStream(1)
	var last rheo.Event
	for i := range 2 {
		text := fmt.Sprint("version ", i)
		last = rheo.Event{ID: text, Type: text, Timestamp: keptTime(int64(i)), Metadata: map[string]string{text: text}, Payload: rheo.JSON(i)}
		s.schedule(rheo.ScheduledEvent{At: s.timeAfter(time.Hour), Name: "reminder", Event: last})
	}
	equal(s, "events appended", s.appendDueAfter(time.Hour), 1)
	last.Stream = s.stream.Name()
	last.Sequence = 1
	equal(s, "the appended event", string(rheo.JSON(s.readPartition(0)[0])), string(rheo.JSON(last)))
}

// The log has lost the first of the IDs, and begins with the second.
func scheduledAgainAfterTrim(s *subject) {
	s.createStream(1)
	s.appendEvents(newEvents("a", "b", "c")...)
	s.trimAll(1)
	s.schedule(s.laterEvents(time.Hour, "a", "b", "c")...)
	s.checkScheduled("a")
}
