package delivery

import "context"

// ExpectNoKeys makes the next fetch guess that its events have no keys, whatever the process has seen.
func (e *Engine) ExpectNoKeys(ctx context.Context) error {
	return e.changeGroup(ctx, "", "", func(g *Group) error {
		g.keyGuess.score.Store(1)
		return nil
	})
}
