package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/backlog"
	"github.com/rheo-go/rheo/internal/reasons"
)

// give-up can only change events that the group has reached. This file says how to get rid of the others, in one of the
// ways that "Purge a backlog" in docs/guides/operate.md describes. It prefers a pause of the key, which loses nothing and
// survives any restart, to a filter, and a filter to an erasure.

// purgeAdvice is the advice after a give-up by key or type.
type purgeAdvice struct {
	app         *app
	group       rheo.GroupInfo
	left        backlog.Left
	pauses      reasons.Pauses
	keys, types []string
	priority    string // empty unless the command has covered several
	tables      reasons.JobTables
}

func (a *app) newPurgeAdvice(ctx context.Context, group *rheo.Group, selection *pendingSelection) *purgeAdvice {
	p := &purgeAdvice{app: a, keys: selection.keys, types: selection.types}
	p.left, p.group = backlog.Count(ctx, group, p.keys, p.types)
	p.pauses = reasons.ReadPauses(ctx, group, &p.group)
	var err error
	p.tables, err = reasons.ReadJobTables(ctx, group.Stream().Client(), group.Stream().Name())
	if err != nil { // give no advice that could reach other priorities
		p.group = rheo.GroupInfo{}
	}
	return p
}

func (p *purgeAdvice) print() {
	summary := p.left.String()
	if summary == "" {
		return
	}
	p.app.printNote("%s", labelWithPriority(p.priority, summary))
	if p.group.Name == "" { // the store has failed
		p.app.printNote("Run the command again to find out more.")
		return
	}
	switch {
	case p.left.NotReached > 0 || p.left.IsPartial && p.left.Scheduled == 0:
		p.adviseOnNotReached()
	case p.left.Pending > 0:
		p.app.printNote("Run the command again. To also stop the handlers that are running, add --in-flight.")
	}
	if p.left.Scheduled > 0 {
		p.app.printNote("Scheduled events are delivered when they are due. To cancel them for all groups, erase what is dated from now on:\n  %s",
			p.formatErase("now"))
		p.app.printNote(`That misses any with an earlier timestamp. List those with "rheo scheduled", and remove each with "rheo cancel".`)
	}
}

func (p *purgeAdvice) adviseOnNotReached() {
	current, canRestore := formatFilter(&p.group.Config.Filter)
	switch {
	case len(p.keys) > 0 && p.group.Config.Ordering != rheo.OrderingPartition: // there, a paused key blocks its partition
		p.advisePause()
	case canRestore && (len(p.keys) == 0 || len(p.types) == 0): // a filter can't exclude a combination
		p.adviseFilter(current)
	default:
		p.app.printNote("To purge them, erase them for all groups and for good. %s\n  %s", explainSince, p.formatErase("TIME"))
		return
	}
	switch {
	case p.pauses.Group == rheo.LimitPause:
		p.app.printNote("The group reaches no events while it is paused, so resume it once you have run give-up again:\n  %s",
			p.formatForGroup("group resume"))
	case p.pauses.Group != "":
		p.app.printNote("%s", p.pauses.OfGroup())
	case !p.group.HasConsumers:
		p.app.printNote("The group only reaches events while a consumer is running, so start one once you have run give-up again.")
	}
}

const explainSince = "TIME is when the backlog began; without --since, older events are erased too:"

func (p *purgeAdvice) advisePause() {
	// Pausing a key again would replace its reason, and resuming it would end a pause that was not meant for the purge.
	keys := repeatFlag("--key", slices.DeleteFunc(slices.Clone(p.keys), p.pauses.HasPausedKey))
	if len(keys) == 0 {
		p.app.printNote("The key is paused, so its events wait when the group reaches them. To purge them, keep it paused, "+
			"and repeat give-up until it leaves none but scheduled ones:\n  %s", p.formatForGroup("give-up", p.listSelection()...))
		return
	}
	p.app.printNote("To purge them, pause the key so that its events wait when the group reaches them. "+
		"Repeat give-up until it leaves none but scheduled ones, and only then resume the key:\n  %s\n  %s\n  %s",
		p.formatForGroup("group pause", keys...), p.formatForGroup("give-up", p.listSelection()...), p.formatForGroup("group resume", keys...))
}

// adviseFilter takes the flags of the group's current filter, which it has to repeat because "group set" replaces the
// whole filter.
func (p *purgeAdvice) adviseFilter(current []string) {
	narrow := slices.Clone(current)
	for _, key := range p.keys {
		narrow = append(narrow, "--where", quoteWord(formatCondition(rheo.Condition{Field: "key", Op: "!=", Value: key})))
	}
	for _, name := range p.types {
		narrow = append(narrow, "--where", quoteWord(formatCondition(rheo.Condition{Field: "type", Op: "!=", Value: name})))
	}
	restore := current
	if len(current) == 0 {
		restore = []string{"--where", quoteWord("sequence > 0")}
	}
	p.app.printNote("To purge them, let the group skip them, along with any that arrive meanwhile, and then restore its filter:\n  %s\n  %s\n  %s\n  %s",
		p.formatForGroup("group set", narrow...), p.formatForGroup("give-up", p.listSelection()...),
		p.formatForGroup("wait"), p.formatForGroup("group set", restore...))
	if len(p.pauses.Keys) > 0 {
		p.app.printNote(`%s "rheo wait" does not return while any such event is left.`, p.pauses.WithoutGroup())
	}
	p.app.printNote("Do not replay the skipped events afterwards, even if a warning suggests it.")
	if p.group.Config.Revision == 0 && len(current) > 0 {
		p.app.printNote("The group has no Revision, so if your program sets a filter and restarts during the wait, the events are delivered. "+
			"If you can't rule that out, erase them instead, for all groups and for good. %s\n  %s", explainSince, p.formatErase("TIME"))
	}
}

func (p *purgeAdvice) listSelection() []string {
	return append(repeatFlag("--key", p.keys), repeatFlag("--type", p.types)...)
}

// formatForGroup takes flags that are already quoted.
func (p *purgeAdvice) formatForGroup(command string, flags ...string) string {
	stream := p.tables.NameAlone(p.group.Stream, p.group.Name)
	return p.app.formatCommand(append([]string{command, quoteWord(stream), quoteWord(p.group.Name)}, flags...)...)
}

func (p *purgeAdvice) formatErase(since string) string {
	stream := p.tables.NameAlone(p.group.Stream, "")
	return p.app.formatCommand(slices.Concat([]string{"erase", quoteWord(stream)}, p.listSelection(), []string{"--since", since})...)
}

func repeatFlag(flag string, values []string) (words []string) {
	for _, value := range values {
		words = append(words, flag, quoteWord(value))
	}
	return words
}

// formatFilter returns the quoted flags with which "group set" stores an equivalent filter. ok is false if flags can't
// express the filter.
func formatFilter(filter *rheo.Filter) (flags []string, ok bool) {
	rest := *filter
	if !slices.Contains(rest.Types, "") { // "group set" refuses an empty flag
		flags = append(flags, repeatFlag("--type", rest.Types)...)
		rest.Types = nil
	}
	if !slices.Contains(rest.Keys, "") {
		flags = append(flags, repeatFlag("--key", rest.Keys)...)
		rest.Keys = nil
	}
	for _, condition := range backlog.ListConditions(&rest) {
		text := formatCondition(condition)
		parsed, err := parseCondition(text)
		if err != nil || !isSameCondition(condition, parsed) {
			return nil, false
		}
		flags = append(flags, "--where", quoteWord(text))
	}
	return flags, true
}

// formatCondition is the inverse of [parseCondition].
func formatCondition(c rheo.Condition) string {
	field := strings.NewReplacer(" ", `\ `, "=", `\=`, "!", `\!`, "<", `\<`, ">", `\>`).Replace(c.Field)
	if c.Op == "exists" {
		return field + " exists"
	}
	var value bytes.Buffer
	encoder := json.NewEncoder(&value)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(c.Value) // the values of a stored filter come from JSON
	return field + " " + c.Op + " " + strings.TrimSpace(value.String())
}

func isSameCondition(a, b rheo.Condition) bool {
	first, firstErr := (&rheo.Filter{Where: []rheo.Condition{a}}).Predicates()
	second, secondErr := (&rheo.Filter{Where: []rheo.Condition{b}}).Predicates()
	return firstErr == nil && secondErr == nil && reflect.DeepEqual(first, second)
}
