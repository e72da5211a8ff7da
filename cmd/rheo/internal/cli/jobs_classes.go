package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
)

// A queue with priorities has several streams, such as mail, mail:high and mail:low. For "rheo jobs" and "rheo erase",
// the name mail covers all three, whereas every other command takes it as one stream. Because that is easy to miss, the
// commands that move or delete a stream name the others.

// queueOf returns the name of the queue's own stream, which is the stream itself unless it holds a priority class.
func queueOf(stream *rheo.StreamInfo) string {
	for _, table := range stream.JobTables {
		if table.ClassOf != "" {
			return table.ClassOf
		}
	}
	return stream.Name
}

// findClasses returns the names of a queue's streams apart from its own.
func findClasses(ctx context.Context, client *rheo.Client, queue string) (classes []string, err error) {
	streams, err := client.Streams(ctx)
	for i := range streams {
		if streams[i].Name != queue && queueOf(&streams[i]) == queue {
			classes = append(classes, streams[i].Name)
		}
	}
	return classes, err
}

// checkNoClasses spares the user a question about a deletion that the library would refuse.
func checkNoClasses(ctx context.Context, stream *rheo.Stream, info *rheo.StreamInfo) error {
	if len(info.JobTables) == 0 {
		return nil
	}
	classes, err := findClasses(ctx, stream.Client(), stream.Name())
	if len(classes) > 0 {
		return fmt.Errorf("%w: the queue %s has more jobs in other streams; delete %s first", rheo.ErrConflict, stream.Name(), nameStreams(classes))
	}
	return err
}

// findQueueOf returns the name under which "rheo jobs" lists all jobs of a stream's queue. That is the stream's own name
// if the queue's stream has been deleted or can't be read.
func findQueueOf(ctx context.Context, stream *rheo.Stream) string {
	info, err := stream.Info(ctx)
	if err != nil || !hasJobs(ctx, stream.Client().Stream(queueOf(&info))) {
		return stream.Name()
	}
	return queueOf(&info)
}

// noteOtherClasses names the other streams of a stream's queue, if it has any. consequence says what that means for the
// command.
func (a *app) noteOtherClasses(ctx context.Context, stream *rheo.Stream, consequence string) {
	if !hasJobs(ctx, stream) {
		return
	}
	streams, err := stream.Client().Streams(ctx)
	if err != nil {
		a.printNote("Each priority class of a queue is a separate stream, and the streams cannot be listed: %s", a.describeError(err))
		return
	}
	own := slices.IndexFunc(streams, func(s rheo.StreamInfo) bool { return s.Name == stream.Name() })
	if own < 0 {
		return
	}
	queue := queueOf(&streams[own])
	var others []string
	for i := range streams {
		if i != own && queueOf(&streams[i]) == queue {
			others = append(others, streams[i].Name)
		}
	}
	if len(others) > 0 {
		a.printNote("Each priority class of the queue %s is a separate stream. %s %s.", queue, consequence, nameStreams(others))
	}
}

// nameStreams returns "stream a" or "streams a and b".
func nameStreams(names []string) string {
	if len(names) == 1 {
		return "stream " + names[0]
	}
	return "streams " + joinWithAnd(names)
}
