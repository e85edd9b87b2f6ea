// Command site builds docs/guide as a static site that needs no network. It also includes every
// file of the repository that the pages link to, and fails if a link is broken.
//
// Usage: site <repository> <output directory>
package main

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"log"
	"os"
	"path"
	"path/filepath"
	"strings"
)

const (
	guide = "docs/guide/"
	index = guide + "README.md"
)

var (
	//go:embed page.html
	pageTemplate string
	//go:embed style.css
	style []byte
)

// A page is a Markdown file, another text file or a directory. Its source is its path in the repository.
type page struct {
	source, title string
	body          template.HTML
	anchors       map[string]bool
	links         []link
}

type link struct{ source, anchor string }

type section struct {
	Title   string
	Entries []entry
}

type entry struct{ Title, Source string }

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: site <repository> <output directory>")
	}
	if err := build(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func build(repository, out string) error {
	files := map[string][]byte{"style.css": style}
	pages := map[string]*page{}
	var problems []error
	var ordered []*page
	type visit struct{ source, from string }
	for queue := []visit{{index, "the site"}}; len(queue) > 0; queue = queue[1:] {
		source := queue[0].source
		if pages[source] != nil {
			continue
		}
		content, err := read(repository, source)
		if err != nil {
			problems = append(problems, fmt.Errorf("%s has a broken link: %w", queue[0].from, err))
		} else if isImage(source) {
			files[outputPath(source)] = content
		} else {
			p := render(source, content)
			pages[source], ordered = p, append(ordered, p)
			for _, l := range p.links {
				queue = append(queue, visit{l.source, source})
			}
		}
	}
	for _, p := range ordered {
		for _, l := range p.links {
			if target := pages[l.source]; target != nil && l.anchor != "" && !target.anchors[l.anchor] {
				problems = append(problems, fmt.Errorf("%s has a broken link: %s has no heading #%s", p.source, l.source, l.anchor))
			}
		}
	}
	contents, err := read(repository, index)
	if err := errors.Join(append(problems, err)...); err != nil {
		return err
	}
	sections := navigation(contents)
	for _, p := range ordered {
		if files[outputPath(p.source)], err = layOut(p, sections); err != nil {
			return err
		}
	}
	for name, content := range files {
		file := filepath.Join(out, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, content, 0o644)); err != nil {
			return err
		}
	}
	fmt.Printf("wrote %d pages; open %s\n", len(pages), filepath.Join(out, "index.html"))
	return nil
}

// read returns an image as it is, and anything else as Markdown.
func read(repository, source string) ([]byte, error) {
	if !filepath.IsLocal(source) {
		return nil, fmt.Errorf("%s is outside the repository", source)
	}
	file := filepath.Join(repository, source)
	if entries, err := os.ReadDir(file); err == nil {
		listing := fmt.Appendf(nil, "# %s\n\n", source)
		for _, e := range entries {
			listing = fmt.Appendf(listing, "- [%s](%s/%[1]s)\n", e.Name(), path.Base(source))
		}
		return listing, nil
	}
	content, err := os.ReadFile(file)
	if err != nil || isImage(source) || path.Ext(source) == ".md" {
		return content, err
	}
	const fence = "~~~~~~~~~~"
	return fmt.Appendf(nil, "# %s\n\n%s\n%s\n%[2]s\n", source, fence, bytes.TrimRight(content, "\n")), nil
}

func layOut(p *page, sections []section) ([]byte, error) {
	href := func(source string) string { return relative(p.source, outputPath(source)) }
	t, err := template.New("page").Funcs(template.FuncMap{"href": href}).Parse(pageTemplate)
	if err != nil {
		return nil, err
	}
	var html bytes.Buffer
	err = t.Execute(&html, map[string]any{
		"Source": p.source, "Title": p.title, "Body": p.body, "Sections": sections,
		"Index": index, "Style": relative(p.source, "style.css"),
	})
	return html.Bytes(), err
}

// outputPath puts the guide at the top of the site, and the other files in repository/.
func outputPath(source string) string {
	name, inGuide := strings.CutPrefix(source, guide)
	if !inGuide {
		name = "repository/" + source
	}
	switch {
	case source == index:
		return "index.html"
	case isImage(source):
		return name
	}
	return strings.TrimSuffix(name, ".md") + ".html"
}

// relative returns the URL of a file of the site, as seen from the page of a source.
func relative(source, file string) string {
	return strings.Repeat("../", strings.Count(outputPath(source), "/")) + file
}

func isImage(source string) bool {
	return path.Ext(source) == ".svg" || path.Ext(source) == ".png"
}
