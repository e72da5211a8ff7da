package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/cmd/rheo/internal/prove"
)

const proveHelp = `Checks Rheo's guarantees against your database, and reports each as held or
broken. STORE is a URL as for --store. Use your program's URL, with the
same pooler and parameters.

It reads the settings, and runs the conformance suite one case at a time. Then
it cuts its own connections while it appends and consumes events. It never stops
the server and changes no setting, so you can run it in production.

It writes only to a sandbox named rheo_prove_..., and removes that at the end,
even after Ctrl-C. If the process was killed, remove the sandbox with --remove.

The exit code is 1 if a guarantee is broken.

`

func (a *app) newProveCommand() *cobra.Command {
	var only []string
	var remove string
	cmd := a.newCommand("prove [STORE] [flags]", "Check Rheo's guarantees against your database", cobra.MaximumNArgs(1),
		func(ctx context.Context, args []string) error {
			if len(args) == 1 {
				if a.storeFlag != "" {
					return usagef("name the store once: as STORE, or with --store")
				}
				a.storeFlag = args[0]
			}
			_, r, err := a.findStoreKind(a.storeURL(), using)
			if err != nil {
				return err
			}
			if remove != "" {
				return a.removeSandbox(ctx, r, remove)
			}
			return a.proveStore(ctx, r, only)
		})
	cmd.Long = proveHelp + wrapAfter("Topics: ", strings.Join(prove.Topics(), ", "))
	cmd.Example = "  rheo prove postgres://app@db.example.com/shop\n  rheo prove redis://localhost --only leases,faults"
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	cmd.Flags().StringSliceVar(&only, "only", nil, "check only the settings and these `TOPICS`")
	cmd.Flags().StringVar(&remove, "remove", "", "check nothing, and remove the sandbox with this `NAME`")
	cmd.MarkFlagsMutuallyExclusive("only", "remove")
	return cmd
}

func (a *app) proveStore(ctx context.Context, r request, topics []string) error {
	for _, topic := range topics {
		if !slices.Contains(prove.Topics(), topic) {
			return usagef("--only: there is no topic %q", topic)
		}
	}
	if len(topics) == 0 {
		topics = prove.Topics()
	}
	ctx, stop := surviveLostOutput(ctx)
	defer stop()
	printer := &proofPrinter{app: a, began: time.Now(), counts: make(map[prove.Outcome]int)}
	proof := &prove.Proof{
		Connect: func(ctx context.Context, wrap database.WrapConn) (database.Database, error) {
			return openDatabase(ctx, r, wrap)
		},
		Sandbox: database.NewSandboxName(),
		Topics:  topics,
		Report:  printer.printResult,
		Tell:    func(sentence string) { a.printNote("\n%s", sentence) },
	}
	if err := proof.Run(ctx); errors.Is(err, prove.ErrNotRemoved) {
		return withAdvice(err, "To try again:\n  %s", a.formatCommand("prove --remove", string(proof.Sandbox)))
	} else if err != nil {
		return err
	}
	return printer.printSummary()
}

// surviveLostOutput keeps the process alive when its terminal or pipe is closed, so that it can still remove its
// sandbox. A closed terminal cancels the context instead, and a closed pipe makes the next write fail.
func surviveLostOutput(ctx context.Context) (_ context.Context, stop func()) {
	pipes := make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE)
	stopHangups := func() {}
	if !signal.Ignored(syscall.SIGHUP) { // respect nohup
		ctx, stopHangups = signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	return ctx, func() {
		stopHangups()
		signal.Stop(pipes)
	}
}

func (a *app) removeSandbox(ctx context.Context, r request, text string) error {
	name, ok := database.ParseSandboxName(text)
	if !ok {
		return usagef("--remove needs the name of a sandbox, such as rheo_prove_1f0c55e2a7b4")
	}
	db, err := openDatabase(ctx, r, nil)
	if err != nil {
		return err
	}
	sandbox := db.Sandbox(name)
	if err := errors.Join(prove.RemoveSandbox(ctx, &sandbox), db.Close(ctx)); err != nil {
		return err
	}
	return a.printResult(map[string]any{"removed": name}, "nothing is left of %s", sandbox.Place)
}

// proofPrinter prints results as they arrive, grouped by topic.
type proofPrinter struct {
	app    *app
	began  time.Time
	topic  string
	counts map[prove.Outcome]int
	repeat []string // warnings and failures, to repeat at the end after they have scrolled away
}

func (p *proofPrinter) printResult(r prove.Result) error {
	p.counts[r.Outcome]++
	r.Detail = p.app.hidePasswords(r.Detail)
	for i := range r.Findings {
		r.Findings[i].Text = p.app.hidePasswords(r.Findings[i].Text)
	}
	text := p.app.formatResult(&r)
	if r.Outcome == prove.Broken || r.Outcome == prove.Warning {
		p.repeat = append(p.repeat, text)
	}
	if r.Topic != p.topic {
		text = r.Topic + "\n" + text
		if p.topic != "" {
			text = "\n" + text
		}
		p.topic = r.Topic
	}
	return p.app.printResult(r, "%s", text)
}

func (a *app) formatResult(r *prove.Result) string {
	outcome := string(r.Outcome)
	if r.Outcome == prove.Broken {
		outcome = strings.ToUpper(outcome)
	}
	label := fmt.Sprintf("  %-7s  ", outcome)
	indent := strings.Repeat(" ", len(label)+2)
	lines := []string{a.formatAfter(label, r.Promise)}
	for line := range strings.Lines(r.Detail) {
		lines = append(lines, a.formatAfter(indent, fmt.Sprintf("%.600s", line))) // --json has the full text
	}
	for _, f := range r.Findings {
		lines = append(lines, a.formatFinding(indent, f))
	}
	return strings.Join(lines, "\n")
}

func (p *proofPrinter) printSummary() error {
	const screen = 10 // about how many results fit on a screen
	if len(p.repeat) > 0 && p.counts[prove.Held] > screen && !p.app.json {
		fmt.Fprintf(p.app.stderr, "\nThese need attention:\n%s\n", strings.Join(p.repeat, "\n"))
	}
	fmt.Fprintf(p.app.stderr, "\n%d held, %d with a warning, %d broken, %d skipped (%s)\n",
		p.counts[prove.Held], p.counts[prove.Warning], p.counts[prove.Broken], p.counts[prove.Skipped], formatDuration(time.Since(p.began)))
	if broken := p.counts[prove.Broken]; broken > 0 {
		return fmt.Errorf("this store breaks %s", countOf(broken, "promise"))
	}
	return nil
}
