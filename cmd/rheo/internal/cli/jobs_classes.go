package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

// A queue with priorities has several streams, such as mail, mail:high and mail:low. Wherever possible, the name mail
// covers all three, and mail:normal stands for the stream mail alone. A command that can take only one stream names the
// others, because they are easy to miss.

// oneStreamCommands has the commands whose first argument is always one stream. Each has the start of the sentence that
// names the queue's other streams, or "" if it leaves nothing out.
var oneStreamCommands = map[string]string{
	"rheo append":        "",
	"rheo cancel":        "This does not search",
	"rheo consume":       "This does not consume",
	"rheo copy":          "This copy does not include",
	"rheo export":        "This export does not include",
	"rheo group create":  "This does not apply to",
	"rheo group delete":  "This does not delete the groups of",
	"rheo group info":    "These numbers do not include",
	"rheo group list":    "This list does not include",
	"rheo group seek":    "This does not move the groups of",
	"rheo group set":     "This does not change the groups of",
	"rheo import":        "",
	"rheo query":         "This does not search",
	"rheo replay":        "This does not replay",
	"rheo scheduled":     "This does not include",
	"rheo stream delete": "This does not delete",
	"rheo stream info":   "These numbers do not include",
	"rheo tail":          "This does not follow",
	"rheo trim":          "This does not trim",
}

// resolveStreams returns the streams that a name covers, starting with the queue's own. There is always at least one,
// which may not exist.
func resolveStreams(ctx context.Context, client *rheo.Client, name string) ([]*rheo.Stream, error) {
	tables, err := reasons.ReadJobTables(ctx, client, name)
	if err != nil {
		return nil, err
	}
	var streams []*rheo.Stream
	for _, each := range tables.Resolve(name, "") {
		streams = append(streams, client.Stream(each))
	}
	return streams, nil
}

// resolveOneStream prepares any of oneStreamCommands. It replaces QUEUE:normal in the arguments, which the command shares
// with a.args, and says what the command leaves out.
func (a *app) resolveOneStream(ctx context.Context, client *rheo.Client) error {
	consequence, isOneStream := oneStreamCommands[a.commandPath]
	if !isOneStream {
		return nil
	}
	lookUp, err := reasons.ReadJobTables(ctx, client, a.args[0])
	if err != nil {
		return err
	}
	a.args[0] = lookUp.Resolve(a.args[0], "")[0]
	if tables, _ := lookUp(a.args[0]); len(tables) > 0 && consequence != "" {
		a.noteOtherClasses(ctx, client.Stream(a.args[0]), consequence)
	}
	return nil
}

// nameAlone returns the arguments STREAM GROUP for a suggested command that must reach no other priority. It ignores
// errors, because advice is not worth failing for.
func nameAlone(ctx context.Context, group *rheo.Group) []string {
	stream := group.Stream()
	tables, _ := reasons.ReadJobTables(ctx, stream.Client(), stream.Name())
	return []string{tables.NameAlone(stream.Name(), group.Name()), group.Name()}
}

// hasPosition reports whether a filter selects by partition or sequence, which mean other events in each stream.
func hasPosition(filter *rheo.Filter) bool {
	return slices.ContainsFunc(filter.Where, func(c rheo.Condition) bool { return c.Field == "partition" || c.Field == "sequence" })
}

// notePosition says that a command covers only the first of a queue's streams.
func (a *app) notePosition(streams []string) {
	a.printNote("Each priority has its own partitions and sequences, so this covers only the normal one, and not %s.", nameStreams(streams[1:]))
}

// queueOf returns the name of the queue's own stream, which is the stream itself unless it holds a priority class.
func queueOf(stream *rheo.StreamInfo) string {
	for _, table := range stream.JobTables {
		if table.ClassOf != "" {
			return table.ClassOf
		}
	}
	return stream.Name
}

// checkNoClasses spares the user a question about a deletion that the library would refuse.
func checkNoClasses(ctx context.Context, stream *rheo.Stream, info *rheo.StreamInfo) error {
	if len(info.JobTables) == 0 {
		return nil
	}
	streams, err := resolveStreams(ctx, stream.Client(), stream.Name())
	if len(streams) > 1 {
		classes := nameStreams(listStreamNames(streams[1:]))
		return fmt.Errorf("%w: the queue %s has more jobs in other streams; delete %s first", rheo.ErrConflict, stream.Name(), classes)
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
	queue := findQueueOf(ctx, stream)
	streams, err := resolveStreams(ctx, stream.Client(), queue)
	if err != nil {
		a.printNote("Each priority class of a queue is a separate stream, and the streams cannot be listed: %s", a.describeError(err))
		return
	}
	others := slices.DeleteFunc(listStreamNames(streams), func(name string) bool { return name == stream.Name() })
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
