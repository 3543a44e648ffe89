//go:build browser

// Command screenshot saves a PNG of the console once it shows a given text. run.sh calls it for
// `make pictures`. Chromium's own --screenshot flag cannot wait for a page that streams events.
//
//	go run -tags browser ./scripts/screenshot URL TEXT FILE
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/chromedp/chromedp"
)

const maxSize = 200_000 // bytes; the image is committed to the repository

func main() {
	log.SetFlags(0)
	if len(os.Args) != 4 {
		log.Fatal("usage: screenshot URL TEXT FILE")
	}
	if err := capture(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatalf("screenshot: %v", err)
	}
}

// capture opens url in headless Chromium, waits until the page shows text, and saves a PNG screenshot
// to file.
func capture(url, text, file string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	ctx, stopBrowser := chromedp.NewExecAllocator(ctx, append(
		chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(cmp.Or(os.Getenv("MERIDIAN_CHROMIUM"), "chromium")),
		chromedp.WSURLReadTimeout(time.Minute),
		chromedp.Flag("force-prefers-reduced-motion", true),
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), // Chromium's sandbox does not run as root
	)...)
	defer stopBrowser()
	quiet := chromedp.WithErrorf(func(string, ...any) {}) // chromedp logs unknown events from newer browsers
	ctx, closeTab := chromedp.NewContext(ctx, quiet)
	defer closeTab()
	loaded := fmt.Sprintf("document.fonts.status === 'loaded' && document.body.innerText.includes(%q)", text)
	var png []byte
	err := chromedp.Run(
		ctx,
		chromedp.EmulateViewport(1280, 800),
		chromedp.Navigate(url),
		chromedp.Poll(loaded, nil),
		chromedp.Sleep(2*time.Second), // let the event list load
		chromedp.CaptureScreenshot(&png),
	)
	if err != nil {
		return fmt.Errorf("capture %s with the text %q: %w", url, text, err)
	}
	if len(png) > maxSize {
		return fmt.Errorf("the image has %d bytes; the limit is %d", len(png), maxSize)
	}
	return os.WriteFile(file, png, 0o644)
}
