package filestore

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file forwards searches through the socket, as socket_methods.go does for other calls.

func (f *fileStore) callSearchLog(ctx context.Context, r *request) (out reply, err error) {
	l := searchLog{files: f, name: r.Stream, identity: r.StreamID}
	switch r.Method {
	case "OpenLog":
		var opened rheo.SearchLog
		opened, err = f.OpenLog(ctx, r.Stream)
		out.StreamID = opened.StreamID()
	case "HasIndexFor":
		out.HasIndex, err = l.HasIndexFor(ctx, r.Query)
	case "Search":
		out.Events, out.More, err = l.Query(ctx, r.Query, r.Within)
	case "ReadMarks":
		out.Marks, err = l.ReadMarks(ctx, r.Blocks)
	case "MeasureMarks":
		out.Marks, err = l.MeasureMarks(ctx, r.Blocks)
	case "SaveMarks":
		err = l.SaveMarks(ctx, r.Marks)
	default:
		err = unknownRequestError(fmt.Errorf("unknown method %q", r.Method))
	}
	return out, err
}

// OpenLog implements [rheo.Searcher].
func (j *joinedStore) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	out, err := j.callOwner(ctx, &request{Method: "OpenLog", Stream: stream})
	return joinedLog{store: j, name: stream, identity: out.StreamID}, err
}

// joinedLog implements [rheo.SearchLog] by forwarding calls to the directory's owner.
type joinedLog struct {
	store          *joinedStore
	name, identity string
}

func (l joinedLog) callOwner(ctx context.Context, r *request) (reply, error) {
	r.Stream = l.name
	r.StreamID = l.identity
	return l.store.callOwner(ctx, r)
}

func (l joinedLog) StreamID() string { return l.identity }

func (l joinedLog) MeasuresCheaply() bool { return false }

func (l joinedLog) HasIndexFor(ctx context.Context, r store.QueryRequest) (bool, error) {
	out, err := l.callOwner(ctx, &request{Method: "HasIndexFor", Query: r})
	return out.HasIndex, err
}

func (l joinedLog) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) ([]rheo.Event, bool, error) {
	out, err := l.callOwner(ctx, &request{Method: "Search", Query: r, Within: within})
	return out.Events, out.More, err
}

func (l joinedLog) ReadMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	out, err := l.callOwner(ctx, &request{Method: "ReadMarks", Blocks: blocks})
	return out.Marks, err
}

func (l joinedLog) MeasureMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	out, err := l.callOwner(ctx, &request{Method: "MeasureMarks", Blocks: blocks})
	return out.Marks, err
}

func (l joinedLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	_, err := l.callOwner(ctx, &request{Method: "SaveMarks", Marks: marks})
	return err
}
