// Package browsertest tests the dashboard and the playground in headless Chromium. It is a separate module, so that
// users don't depend on the browser automation library. The tests of the pages about jobs are here even if they use
// no browser, because they need SQL drivers.
//
// The tests need Debian's chromium-headless-shell, or the path to Chrome in RHEO_TEST_CHROMIUM, as well as axe-core,
// which `npm ci` installs in this directory. `make test-all` installs both. `make screenshots` saves a picture of every
// page.
package browsertest
