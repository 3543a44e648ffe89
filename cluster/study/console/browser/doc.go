// Package browser contains end-to-end tests of the web console in Chromium. They need the build tag
// "browser"; run them with `make browser`.
package browser
