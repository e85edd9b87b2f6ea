package main

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// browse acts as a person with a browser: it follows the redirects from address to the login form,
// submits the form, and follows the redirects back to the application.
func browse(user, address string) error {
	browser := &http.Client{
		Timeout: time.Minute,
		// The person in the guide also accepts the demo provider's certificate unchecked.
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
	}
	form, err := finalURL(browser.Get(address))
	if err != nil {
		return fmt.Errorf("open the login form: %w", err)
	}
	fields := url.Values{
		"id": {form.Query().Get("authRequestID")}, "username": {user}, "password": {password},
	}
	last, err := finalURL(browser.PostForm(form.String(), fields))
	if err != nil {
		return fmt.Errorf("submit the login form: %w", err)
	}
	if last.Host == form.Host {
		return fmt.Errorf("the provider rejected user %q", user)
	}
	return nil
}

// finalURL returns the URL of the page that a successful request ended on.
func finalURL(response *http.Response, err error) (*url.URL, error) {
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(response.Body)
		return nil, fmt.Errorf("%s: %s", response.Status, body)
	}
	return response.Request.URL, nil
}
