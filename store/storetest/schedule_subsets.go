package storetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A process reads three due events in each partition, and stalls. In partition p, the events that the bits of p select
// are then postponed, so the partitions cover every subset.
func scheduledSubsetsAreReplaced(s *subject) {
	const perPartition, partitions = 3, 1 << 3
	s.createStream(partitions)
	scheduler := s.store.(rheo.Scheduler)
	r := store.ScheduleRequest{Stream: s.stream.Name()}
	var read, postponed []rheo.ScheduledEvent
	var unchanged, postponedIDs []string
	for p := range partitions {
		for i := range perPartition {
			e := s.scheduledIn(p, idAt(p, int64(i)), time.Duration(len(read))*time.Second)
			read = append(read, e)
			if p&(1<<i) == 0 {
				unchanged = append(unchanged, e.ID)
			} else {
				postponed = append(postponed, s.scheduledIn(p, e.ID, time.Hour+time.Duration(len(read))*time.Second))
				postponedIDs = append(postponedIDs, e.ID)
			}
		}
	}
	s.noError(scheduler.Schedule(s.Context(), r, read))
	s.noError(scheduler.Schedule(s.Context(), r, postponed))
	s.clock.Advance(time.Minute)
	n, err := scheduler.AppendScheduled(s.Context(), s.stream.Name(), read)
	s.noError(err)
	equal(s, "events appended", n, len(unchanged))
	equalList(s, "log", s.allIDs(), unchanged)
	s.checkScheduled(postponedIDs...)

	ids, err := scheduler.Unschedule(s.Context(), r, slices.Concat(read[:perPartition], postponed))
	s.noError(err)
	equalList(s, "events removed", sortIDs(ids), postponedIDs)
	s.checkScheduled()
}

// A store may read only a share of the page from each partition. Here all the events of one partition are due before
// those of the next, so a page that goes beyond one share would skip some.
func scheduledPagesOfUnevenPartitions(s *subject) {
	const perPartition = 40
	s.createStream(4)
	var events []rheo.ScheduledEvent
	var want []string
	for i := range 3 * perPartition {
		p := []int{1, 0, 2}[i/perPartition]
		events = append(events, s.scheduledIn(p, idAt(p, int64(i)), time.Duration(i+1)*time.Second))
		want = append(want, events[i].ID)
	}
	scheduler := s.store.(rheo.Scheduler)
	s.noError(scheduler.Schedule(s.Context(), store.ScheduleRequest{Stream: s.stream.Name()}, events))
	s.checkTime("the next time", s.scheduleInfo().Next, events[0].At)
	var got []string
	r := store.ScheduledRequest{Stream: s.stream.Name(), Until: s.timeAfter(time.Hour), Limit: perPartition, Bytes: 1 << 20}
	for {
		page, err := scheduler.Scheduled(s.Context(), r)
		s.noError(err)
		if len(page) == 0 {
			break
		}
		for _, e := range page {
			got = append(got, e.ID)
			r.AfterTime, r.AfterVersion = e.At, e.Version
		}
	}
	equalList(s, "events of all pages", got, want)
}

// scheduledIn returns an event that is due after d, with all the fields that the client would set.
func (s *subject) scheduledIn(partition int, id string, d time.Duration) rheo.ScheduledEvent {
	e := s.laterEvents(d, id)[0]
	e.Stream = s.stream.Name()
	e.Partition = partition
	e.Name = id
	e.Timestamp = e.At
	e.Version = fmt.Sprintf("00000000-0000-7000-8000-%012x", d.Milliseconds())
	return e
}
