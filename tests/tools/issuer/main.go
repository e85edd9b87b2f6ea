// Command issuer is the OpenID Connect provider of docs/guide/login.md. It is only fit for demos
// and tests: its passwords are public, and it creates new keys on every start.
//
//	issuer [--port=9443] [--domain=example.com] [--ca-file=issuer.crt]
//	issuer browse USER URL
package main

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"os"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
)

func main() {
	port := flag.Int("port", 9443, "the port to listen on, on 127.0.0.1")
	domain := flag.String("domain", "example.com", "the domain of the users' email addresses")
	caFile := flag.String("ca-file", "issuer.crt", "the file to write the CA certificate to")
	flag.Parse()

	var err error
	switch {
	case flag.NArg() == 0:
		err = serve(*port, *domain, *caFile)
	case flag.NArg() == 3 && flag.Arg(0) == "browse":
		err = browse(flag.Arg(1), flag.Arg(2))
	default:
		err = errors.New("usage: issuer [flags], or issuer browse USER URL")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "issuer:", err)
		os.Exit(1)
	}
}

func serve(port int, domain, caFile string) error {
	caPEM, certificate, err := newCertificates()
	if err != nil {
		return fmt.Errorf("create the certificates: %w", err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{certificate}}
	listener, err := tls.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port), config)
	if err != nil {
		return err
	}
	// Write the file after binding the port, so that a second start by mistake does not replace
	// the CA of the running provider.
	if err := os.WriteFile(caFile, caPEM, 0o644); err != nil {
		return err
	}
	url := "https://" + listener.Addr().String()
	// The library logs every request at the info level.
	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	handler := exampleop.SetupServer(url, newStore(domain), logger, false)
	fmt.Printf("Issuer %s, client ID %s\n", url, clientID)
	return http.Serve(listener, handler)
}
