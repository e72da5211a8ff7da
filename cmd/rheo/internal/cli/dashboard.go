package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os/user"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/dashboard"
)

const dashboardHelp = `Shows streams and groups in a browser, until you press Ctrl-C: what needs
attention, how far behind each group is, why events fail, and the events.

Anyone who can reach the address can see all events. By default that means the
users of this machine. For wider access, mount the dashboard package in your own
server, behind your own login.

By default, the pages are read-only and show the command for each action. With
--allow-changes they have buttons instead.`

func (a *app) newDashboardCommand() *cobra.Command {
	var address string
	var canChange bool
	cmd := a.newCommand("dashboard [flags]", "Show streams and groups in a browser", cobra.NoArgs,
		func(ctx context.Context, _ []string) error {
			a.logLevel = slog.LevelInfo // show the audit log
			return a.withStore(ctx, func(c *connection) error { return a.serveDashboard(ctx, c, address, canChange) })
		})
	cmd.Long = dashboardHelp
	cmd.Flags().StringVar(&address, "listen", "127.0.0.1:7436", "the `ADDRESS` to listen on; port 0 picks a free port")
	cmd.Flags().BoolVar(&canChange, "allow-changes", false, "let people redrive, discard, retry and replay events")
	return cmd
}

func (a *app) serveDashboard(ctx context.Context, c *connection, address string, canChange bool) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return withAdvice(fmt.Errorf("cannot serve the pages: %w", err), "Choose another address, for example with --listen 127.0.0.1:0.")
	}
	options := &dashboard.Options{
		Name: a.hidePasswords(a.storeURL()), Command: strings.TrimSpace(a.formatCommand()), Logger: a.newLogger(),
	}
	if host, _, err := net.SplitHostPort(address); err == nil && host != "" {
		options.Hosts = []string{host}
	}
	if canChange {
		name := "somebody"
		if u, err := user.Current(); err == nil {
			name = u.Username
		}
		options.User = func(*http.Request) string { return name }
	}
	pages := dashboard.New(c.Client, options)
	defer pages.Close()
	server := &http.Server{Handler: pages, ReadHeaderTimeout: 10 * time.Second}
	server.RegisterOnShutdown(pages.Close)
	stopped := make(chan error, 1)
	defer context.AfterFunc(ctx, func() {
		const patience = 5 * time.Second
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
		defer cancel()
		stopped <- server.Shutdown(ctx)
	})()
	url := "http://" + listener.Addr().String() + "/"
	if err := a.printResult(map[string]string{"url": url}, "%s", url); err != nil {
		return errors.Join(err, listener.Close())
	}
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return <-stopped
}
