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

// A program can ask for gauges on thousands of groups, and one store call per group would make a collection too slow.
// This file partitions the groups by client, so that one call can describe all of a client's groups.

// selection is the set of one client's groups and streams that have gauges.
type selection struct {
	client  *rheo.Client
	isAll   bool
	groups  []*rheo.Group
	streams []string // in addition to the groups' streams

	deletions deletions
}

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

// describeGroups returns the groups that the store could describe, and passes errors to OpenTelemetry's error handler.
func (s *selection) describeGroups(ctx context.Context) []rheo.GroupInfo {
	const few = 3 // for so few groups, separate calls are cheaper than listing their whole streams
	if !s.isAll && len(s.groups) <= few {
		return s.describeEach(ctx)
	}
	// One slow or corrupt group holds up the combined call. If that call fails or uses up half of the time, also ask
	// for each group separately.
	fallbackCtx, stopFallback := context.WithCancel(ctx)
	defer stopFallback()
	fallback := sync.OnceValue(func() []rheo.GroupInfo { return s.describeEach(fallbackCtx) })
	deadline, _ := ctx.Deadline()
	timer := time.AfterFunc(time.Until(deadline)/2, func() { fallback() })
	infos, err := s.describeTogether(ctx)
	hasStarted := !timer.Stop()
	if err != nil {
		otel.Handle(err)
		// The store is unreachable, so separate calls would fail too.
		if !hasStarted && errors.Is(err, rheo.ErrUnavailable) && s.isAll {
			return nil
		}
		return fallback()
	}
	if hasStarted {
		stopFallback()
		fallback() // wait for the fallback to stop
	}
	s.deletions.noteExisting(infos)
	return infos
}

// describeEach asks for each group separately. With AllGroups, it uses the groups from the last complete collection.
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
	var failure error // only the first failure is reported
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

func (s *selection) listStreams(groups []rheo.GroupInfo) []string {
	names := slices.Clone(s.streams)
	for i := range groups {
		names = append(names, groups[i].Stream)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
