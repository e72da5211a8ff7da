package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

// addWatch adds --watch to a read-only command, which makes [app.withStore] call its function repeatedly.
func (a *app) addWatch(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVarP(&a.watch, "watch", "w", false, "keep the output up to date, until you press Ctrl-C")
	addDelay(cmd, &a.watchInterval, "interval", "watch with this interval between updates (default 2s)")
	return cmd
}

// watchOutput calls show periodically until ctx is cancelled. If the store is unreachable, it prints the error and
// continues.
func (a *app) watchOutput(ctx context.Context, show func() error) error {
	interval := cmp.Or(a.watchInterval, 2*time.Second)
	update := func() error {
		err := show()
		if errors.Is(err, rheo.ErrUnavailable) {
			a.printError(err)
			return nil
		}
		return err
	}
	for isFirst := true; ; isFirst = false {
		var err error
		switch {
		case a.json:
			err = update()
		case isTerminal(a.stdout):
			err = a.redrawScreen(fmt.Sprintf("%s, every %v; Ctrl-C ends", formatClock(time.Now()), interval), isFirst, update)
		default:
			err = cmp.Or(a.printText("%s", formatTime(time.Now())), update(), a.printText(""))
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			if isTerminal(a.stderr) {
				a.printNote("") // start the prompt on a new line after ^C
			}
			return nil
		case <-time.After(interval):
		}
	}
}

const (
	moveToTop  = "\x1b[H"
	clearLine  = "\x1b[2K"
	clearBelow = "\x1b[J"
)

// redrawScreen replaces the terminal's contents with the output of show, in a single write to avoid flicker.
func (a *app) redrawScreen(title string, isFirst bool, show func() error) error {
	width, height := measureTerminal(a.stdout)
	a.width = width
	output, err := a.captureOutput(show)
	if err != nil {
		return err
	}
	screen := formatScreen(title+"\n\n"+output, width, height)
	if isFirst { // scroll down to preserve earlier output
		screen = strings.Repeat("\n", height-1) + screen
	}
	_, err = io.WriteString(a.stdout, screen)
	return outputError(err)
}

func (a *app) captureOutput(show func() error) (string, error) {
	var text strings.Builder
	both := &sharedWriter{w: &text}
	stdout := a.stdout.(*sharedWriter)
	stderr := a.stderr.(*sharedWriter)
	realStdout := stdout.swap(both)
	realStderr := stderr.swap(both)
	err := show()
	stdout.swap(realStdout)
	stderr.swap(realStderr)
	return text.String(), err
}

// formatScreen returns as much of text as fits, with the escape sequences that draw it. It leaves the last row free for
// the cursor.
func formatScreen(text string, width, height int) string {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if len(lines) >= height {
		shown := max(height-2, 0)
		lines = append(lines[:shown], "… and "+countOf(len(lines)-shown, "more line"))
	}
	for i, line := range lines {
		lines[i] = clearLine + cutText(line, width) + "\n"
	}
	return moveToTop + strings.Join(lines, "") + clearBelow
}
