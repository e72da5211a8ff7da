package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/dashboard"
)

const dashboardHelp = `Shows streams and groups in a browser, until you press Ctrl-C: what needs
attention, how far behind each group is, why events fail, and the events.

By default, the pages are read-only and show the command for each action. With
--allow-changes they have buttons instead.

Without a password, anyone who can reach the address can see all events. By
default that means the users of this machine. To share the dashboard, set
$RHEO_DASHBOARD_PASSWORD, put it behind a proxy that terminates TLS, and pass
its domain name with --host. People then log in as "admin". Health checks can
request /healthz, which needs no password.`

func (a *app) newDashboardCommand() *cobra.Command {
	var address string
	var access dashboardAccess
	cmd := a.newCommand("dashboard [flags]", "Show streams and groups in a browser", cobra.NoArgs,
		func(ctx context.Context, _ []string) error {
			if err := access.normalizeHosts(); err != nil {
				return err
			}
			if err := access.readPassword(); err != nil {
				return err
			}
			a.logLevel = slog.LevelInfo // show the audit log
			a.logGroups = true
			return a.withStore(ctx, func(c *connection) error { return a.serveDashboard(ctx, c, address, &access) })
		})
	cmd.Long = dashboardHelp
	cmd.Flags().StringVar(&address, "listen", "127.0.0.1:7436", "the `ADDRESS` to listen on; port 0 picks a free port")
	cmd.Flags().StringArrayVar(&access.hosts, "host", nil, "accept requests for this domain `NAME`; can be repeated")
	cmd.Flags().BoolVar(&access.canChange, "allow-changes", false, "let people redrive, discard, retry and replay events")
	return cmd
}

func (a *app) serveDashboard(ctx context.Context, c *connection, address string, access *dashboardAccess) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return withAdvice(fmt.Errorf("cannot serve the pages: %w", err), "Choose another address, for example with --listen 127.0.0.1:0.")
	}
	a.warnIfExposed(listener.Addr(), access)
	options := &dashboard.Options{
		Name: a.hidePasswords(a.storeURL()), Command: strings.TrimSpace(a.formatCommand()), Logger: a.newLogger(),
		Hosts: access.hosts,
	}
	if host, _, err := net.SplitHostPort(address); err == nil && host != "" {
		options.Hosts = append(options.Hosts, host)
	}
	if access.canChange {
		name := access.identifyUser()
		options.User = func(*http.Request) string { return name }
	}
	pages := dashboard.New(c.Client, options)
	defer pages.Close()
	url := "http://" + listener.Addr().String() + "/"
	if err := a.printResult(map[string]string{"url": url}, "%s", url); err != nil {
		return errors.Join(err, listener.Close())
	}
	return a.serveUntilCancelled(ctx, listener, addHealthCheck(access.requirePassword(pages)), pages.Close)
}
