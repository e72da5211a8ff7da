package rheootel

import (
	"context"
	"errors"
	"fmt"
	"slices"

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
	if s.isAll || len(s.groups) > few {
		infos, err := s.describeTogether(ctx)
		if err == nil {
			s.deletions.noteExisting(infos)
			return infos
		}
		otel.Handle(err) // perhaps one group is damaged, and the others can have values
	}
	all := make([]rheo.GroupInfo, len(s.groups))
	errs := make([]error, len(s.groups))
	storeparts.ShareDeadline(ctx, len(s.groups), func(ctx context.Context, i int) {
		all[i], errs[i] = s.groups[i].Info(ctx)
	})
	var infos []rheo.GroupInfo
	isComplete := !s.isAll
	for i, err := range errs {
		if err == nil {
			infos = append(infos, all[i])
			continue
		}
		if isComplete || ctx.Err() == nil { // after a timeout, one error stands for all
			otel.Handle(err)
		}
		isComplete = isComplete && errors.Is(err, rheo.ErrNotFound)
	}
	if isComplete {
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
