package storetest

import (
	"time"

	"github.com/rheo-go/rheo"
)

// createTenants creates three more streams and returns their names, sorted. The second stream has no group.
func (s *subject) createTenants() (names []string) {
	s.Helper()
	for i, suffix := range []string{"-a", "-b", "-c"} {
		stream, err := s.client.EnsureStream(s.Context(), s.stream.Name()+suffix, &rheo.StreamConfig{Partitions: i + 1})
		s.noError(err)
		_, err = stream.Append(s.Context(), newEvents("e1", "e2", "e3")...)
		s.noError(err)
		if i != 1 {
			_, err = stream.EnsureGroup(s.Context(), "g", nil)
			s.noError(err)
		}
		names = append(names, stream.Name())
	}
	return names
}

func groupsOfManyStreams(s *subject) {
	s.createStream(2, "h", "g")
	s.rejectMany(0, 2)
	s.fillPartition(1, 3)
	s.fetchEvents("g", 1)
	names := append([]string{s.stream.Name()}, s.createTenants()...)
	s.noError(s.client.Stream(names[3]).Group("g").Pause(s.Context(), "for a test", time.Time{}))
	check := func(ofStreams []string, asked ...string) {
		s.Helper()
		var want []rheo.GroupInfo
		for _, name := range ofStreams {
			groups, err := s.client.Stream(name).Groups(s.Context())
			s.noError(err)
			want = append(want, groups...)
		}
		got, err := s.client.Groups(s.Context(), asked...)
		s.noError(err)
		s.checkJSON(rheo.JSON(got), string(rheo.JSON(want)))
	}
	check(names)
	check(names[1:], names[3], "missing", names[1], names[2], names[1])
	check(nil, "missing")
	s.noError(s.client.Stream(names[1]).Delete(s.Context()))
	s.noError(s.stream.Group("h").Delete(s.Context()))
	check([]string{names[0], names[3]})
}

func schedulesOfManyStreams(s *subject) {
	names := s.createTenants()
	for i, name := range names {
		for n := range i {
			event := rheo.ScheduledEvent{Event: newEvent(idAt(i, int64(n))), At: s.clock.Now().Add(time.Duration(n+1) * time.Hour)}
			_, err := s.client.Stream(name).Schedule(s.Context(), event)
			s.noError(err)
		}
	}
	s.clock.Advance(90 * time.Minute)
	infos, err := s.client.ScheduleInfos(s.Context(), append(names, "missing")...)
	s.noError(err)
	equal(s, "streams with scheduled events", len(infos), 2)
	for _, name := range names {
		want, err := s.client.Stream(name).ScheduleInfo(s.Context())
		s.noError(err)
		equal(s, name, infos[name], want)
	}
	asked := []string{names[0], names[2]}
	for i := range 20 { // a store may use a different query for many streams
		asked = append(asked, idAt(i, 0))
	}
	next, now, err := s.store.(rheo.Scheduler).NextScheduled(s.Context(), asked)
	s.noError(err)
	equal(s, "streams with a next event", len(next), 1)
	s.checkTime("next event", next[names[2]], infos[names[2]].Next)
	s.checkTime("time of the store", now, s.clock.Now())
}
