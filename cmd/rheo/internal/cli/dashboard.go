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

Without a password, only the users of this machine can see the pages: the
command listens only on a loopback address, and refuses what a proxy forwards.

To share the dashboard, set $RHEO_DASHBOARD_PASSWORD, put it behind a proxy that
terminates TLS, and pass its domain name with --host. People then log in as
"admin". If your proxy does the login, pass --proxy-login instead of setting a
password. Health checks can request /healthz, which needs no login.`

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
			resolved, err := net.ResolveTCPAddr("tcp", address)
			if err != nil {
				return explainListenError(err)
			}
			if err := access.checkAddress(resolved); err != nil {
				return err
			}
			if host, _, err := net.SplitHostPort(address); err == nil && host != "" {
				access.hosts = append(access.hosts, host)
			}
			a.logLevel = slog.LevelInfo // show the audit log
			a.logGroups = true
			return a.withStore(ctx, func(c *connection) error { return a.serveDashboard(ctx, c, resolved.String(), &access) })
		})
	cmd.Long = dashboardHelp
	cmd.Flags().StringVar(&address, "listen", "127.0.0.1:7436", "the `ADDRESS` to listen on; port 0 picks a free port")
	cmd.Flags().StringArrayVar(&access.hosts, "host", nil, "accept requests for this domain `NAME`; can be repeated")
	cmd.Flags().BoolVar(&access.canChange, "allow-changes", false, "let people redrive, discard, retry and replay events")
	cmd.Flags().BoolVar(&access.hasProxyLogin, "proxy-login", false, "need no password, because your proxy does the login")
	return cmd
}

func explainListenError(err error) error {
	return withAdvice(fmt.Errorf("cannot serve the pages: %w", err), "Choose another address, for example with --listen 127.0.0.1:0.")
}

func (a *app) serveDashboard(ctx context.Context, c *connection, address string, access *dashboardAccess) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return explainListenError(err)
	}
	options := &dashboard.Options{
		Name: a.hidePasswords(a.storeURL()), Command: strings.TrimSpace(a.formatCommand()), Logger: a.newLogger(),
		Hosts: append(access.hosts, "localhost"), // any name opens the pages, which leaves it to access.protect who may see them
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
	return a.serveUntilCancelled(ctx, listener, addHealthCheck(access.protect(pages)), pages.Close)
}
