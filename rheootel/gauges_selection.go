package rheootel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// A program can ask for the gauges of thousands of groups. One call to the store for each would make a collection too
// slow. This file sorts the groups by their client, and describes those of a client together.

// selection has the groups and streams of one client for which there are gauges.
type selection struct {
	client  *rheo.Client
	isAll   bool
	groups  []*rheo.Group
	streams []string // more than those of the groups

	deletions deletions
}

// selectByClient sorts the groups and streams by their client, because one call can describe all those of a client.
func (o *GaugeOptions) selectByClient(own *rheo.Client) []*selection {
	all := []*selection{{client: own, isAll: o.AllGroups}}
	find := func(client *rheo.Client) *selection {
		if i := slices.IndexFunc(all, func(s *selection) bool { return s.client == client }); i >= 0 {
			return all[i]
		}
		all = append(all, &selection{client: client})
		return all[len(all)-1]
	}
	for _, group := range o.Groups {
		s := find(group.Stream().Client())
		s.groups = append(s.groups, group)
	}
	for _, stream := range o.Streams {
		s := find(stream.Client())
		s.streams = append(s.streams, stream.Name())
	}
	return all
}

// describeGroups returns the groups for which the store answers. OpenTelemetry's error handler receives the errors.
func (s *selection) describeGroups(ctx context.Context) []rheo.GroupInfo {
	const few = 3 // for these, it is cheaper to leave out the other groups of their streams
	if !s.isAll && len(s.groups) <= few {
		return s.describeEach(ctx)
	}
	// One slow or damaged group holds up the call for all. If that call fails or has used half of the time, ask for
	// each group separately as well.
	fallbackCtx, stopFallback := context.WithCancel(ctx)
	defer stopFallback()
	fallback := sync.OnceValue(func() []rheo.GroupInfo { return s.describeEach(fallbackCtx) })
	deadline, _ := ctx.Deadline()
	timer := time.AfterFunc(time.Until(deadline)/2, func() { fallback() })
	infos, err := s.describeTogether(ctx)
	hasStarted := !timer.Stop()
	if err != nil {
		otel.Handle(err)
		if !hasStarted && errors.Is(err, rheo.ErrUnavailable) && s.isAll { // more calls would not reach the store either
			return nil
		}
		return fallback()
	}
	if hasStarted {
		stopFallback()
		fallback() // waits for it to end
	}
	s.deletions.noteExisting(infos)
	return infos
}

// describeEach asks for the groups one by one. With AllGroups, these are the groups of the last complete collection.
func (s *selection) describeEach(ctx context.Context) []rheo.GroupInfo {
	groups := s.groups
	if known := s.deletions.listExisting(); s.isAll && len(known) > 0 {
		groups = nil
		for _, name := range known {
			groups = append(groups, s.client.Stream(name.Stream).Group(name.Group))
		}
	}
	all := make([]rheo.GroupInfo, len(groups))
	errs := make([]error, len(groups))
	storeparts.ShareDeadline(ctx, len(groups), func(ctx context.Context, i int) {
		all[i], errs[i] = groups[i].Info(ctx)
	})
	var infos []rheo.GroupInfo
	var failure error // the first one stands for all
	for i, err := range errs {
		switch {
		case err == nil:
			infos = append(infos, all[i])
		case errors.Is(err, rheo.ErrNotFound):
			otel.Handle(err)
		case failure == nil:
			failure = err
		}
	}
	if failure != nil && !errors.Is(failure, context.Canceled) {
		otel.Handle(failure)
	}
	if failure == nil && !s.isAll {
		s.deletions.noteExisting(infos)
	}
	return infos
}

func (s *selection) describeTogether(ctx context.Context) ([]rheo.GroupInfo, error) {
	if s.isAll {
		return s.client.Groups(ctx)
	}
	var streams []string
	wanted := make(map[store.GroupName]bool, len(s.groups))
	for _, group := range s.groups {
		streams = append(streams, group.Stream().Name())
		wanted[store.GroupName{Stream: group.Stream().Name(), Group: group.Name()}] = true
	}
	all, err := s.client.Groups(ctx, streams...)
	if err != nil {
		return nil, err
	}
	var infos []rheo.GroupInfo
	for i := range all {
		if name := (store.GroupName{Stream: all[i].Stream, Group: all[i].Name}); wanted[name] {
			infos = append(infos, all[i])
			delete(wanted, name)
		}
	}
	for name := range wanted {
		otel.Handle(fmt.Errorf("rheootel: %w: the group %q of stream %q does not exist", rheo.ErrNotFound, name.Group, name.Stream))
	}
	return infos, nil
}

// listStreams returns the selected streams and those of the groups, each once.
func (s *selection) listStreams(groups []rheo.GroupInfo) []string {
	names := slices.Clone(s.streams)
	for i := range groups {
		names = append(names, groups[i].Stream)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
