package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/bench"
)

var errUsage = errors.New("usage")

type options struct {
	workload bench.Workload // but for Callers
	callers  []int
	rounds   int
	latency  bool          // instead of throughput
	work     time.Duration // of handlers in transactions; 0 if they are not measured
	ordering bool          // the cost of order per key, instead of throughput
	pace     bench.Pace
	outbox   outboxOptions
	subjects []bench.Subject
}

func parse(args []string, output io.Writer, postgres, redis bench.Server) (options, error) {
	var o options
	all := subjectSets(postgres, redis)
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	flags.SetOutput(output)
	flags.IntVar(&o.workload.Events, "events", 50_000, "events of one measurement, at most 1,000,000; of latency, at most 10,000")
	flags.IntVar(&o.workload.Batch, "batch", 100, "events of one append; a fetch asks for as many, and at least for 100")
	flags.DurationVar(&o.workload.Timeout, "timeout", 5*time.Second, "limit of one measurement")
	flags.BoolVar(&o.workload.Backlog, "backlog", false, "consume only when all is appended (not with gochannel)")
	flags.IntVar(&o.workload.History, "history", 0, "events that have been through before each measurement, at most 1,000,000")
	flags.IntVar(&o.rounds, "rounds", 3, "how often each subject is measured")
	flags.IntVar(&o.pace.PerSecond, "latency", 0, "measure the latency from append to handler at this rate, such as 100 a second, instead")
	flags.DurationVar(&o.work, "transactions", 0,
		"measure handlers on PostgreSQL that work for this time, such as 1ms, and finish their event in a transaction, instead")
	flags.BoolVar(&o.ordering, "ordering", false, "measure consumers with and without order per key, instead")
	flags.DurationVar(&o.outbox.time, "outbox", 0, "measure one order and one event in each transaction for this time, such as 1.2s, instead")
	flags.StringVar(&o.outbox.chart, "chart", "", "with --outbox, draw the results into this SVG file")
	callers := flags.String("callers", "",
		"goroutines that append, and as many that consume; several values run one after another (default 1,8; with --outbox 1,16)")
	only := flags.String("only", "", "the subjects to measure, with commas between: "+listNames(joinSets(all))+
		"; or sets of them: "+setNames(all)+" (default "+inProcess+"; with --outbox postgres,mysql,sqlite)")
	if err := flags.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return options{}, err
		}
		return options{}, errUsage // flag has said what
	}
	if flags.NArg() > 0 {
		return options{}, fmt.Errorf("%w: unexpected argument %q", errUsage, flags.Arg(0))
	}
	if o.rounds < 1 {
		return options{}, fmt.Errorf("%w: --rounds must be at least 1", errUsage)
	}
	o.latency = o.pace.PerSecond != 0
	o.pace.Events = min(o.workload.Events, 10*o.pace.PerSecond) // ten seconds
	var err error
	if o.outbox.time > 0 {
		o.callers, err = parseCallers(cmp.Or(*callers, "1,16"))
		if err == nil {
			o.outbox.subjects, err = chooseOutboxes(bench.OutboxSubjects(postgres, mysqlServer()), *only)
		}
		return o, err
	}
	if o.callers, err = parseCallers(cmp.Or(*callers, "1,8")); err != nil {
		return options{}, err
	}
	o.subjects, err = chooseSubjects(all, cmp.Or(*only, inProcess))
	return o, err
}

func parseCallers(list string) ([]int, error) {
	var callers []int
	for field := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(field))
		if err != nil || n < 1 {
			return nil, fmt.Errorf("%w: --callers: %q is not a number of callers", errUsage, field)
		}
		callers = append(callers, n)
	}
	return callers, nil
}

// set is some of the subjects, under a name.
type set struct {
	name     string
	subjects []bench.Subject
}

const inProcess = "in-process"

func subjectSets(postgres, redis bench.Server) []set {
	return []set{
		{inProcess, bench.Subjects()},
		{"sqlite", bench.SQLiteSubjects()},
		{"postgres", bench.PostgresSubjects(postgres)},
		{"mysql", bench.MySQLSubjects(mysqlServer())},
		{"redis", bench.RedisSubjects(redis)},
	}
}

func joinSets(sets []set) []bench.Subject {
	var all []bench.Subject
	for _, s := range sets {
		all = append(all, s.subjects...)
	}
	return all
}

// chooseSubjects returns the subjects that the list names, by themselves or by their set,
// in their own order.
func chooseSubjects(sets []set, list string) ([]bench.Subject, error) {
	wanted := strings.Split(list, ",")
	found := make(map[string]bool)
	var chosen []bench.Subject
	for _, set := range sets {
		found[set.name] = true
		for _, s := range set.subjects {
			found[s.Name()] = true
			if slices.Contains(wanted, set.name) || slices.Contains(wanted, s.Name()) {
				chosen = append(chosen, s)
			}
		}
	}
	for _, name := range wanted {
		if !found[name] {
			return nil, fmt.Errorf("%w: --only: no subject is named %q; there are %s, and the sets %s",
				errUsage, name, listNames(joinSets(sets)), setNames(sets))
		}
	}
	return chosen, nil
}

func listNames(subjects []bench.Subject) string {
	var all []string
	for _, s := range subjects {
		all = append(all, s.Name())
	}
	return strings.Join(all, ", ")
}

func setNames(sets []set) string {
	var all []string
	for _, s := range sets {
		all = append(all, s.name)
	}
	return strings.Join(all, ", ")
}
