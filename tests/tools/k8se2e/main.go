// Command k8se2e runs the Kubernetes end-to-end tests that need no node against one workspace. It
// accepts the flags of e2e.test and two more:
//
//	k8se2e --kubeconfig=FILE --tests=TABLE --results=FILE
//
// TABLE is tab-separated and has a header. Its first two columns are a test's file under test/e2e
// and its description. Without it, ginkgo's flags select the tests. Each line of the results has
// PASS, FAIL or SKIP, the file, the description, the duration and the reason.
//
// We cannot use e2e.test itself, because it exits if the cluster has no "kubernetes" Service.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/onsi/ginkgo/v2"
	"github.com/onsi/ginkgo/v2/types"
	"github.com/onsi/gomega"

	_ "k8s.io/kubernetes/test/e2e/apimachinery"
	_ "k8s.io/kubernetes/test/e2e/auth"
	commontest "k8s.io/kubernetes/test/e2e/common"
	_ "k8s.io/kubernetes/test/e2e/common/node"
	"k8s.io/kubernetes/test/e2e/framework"
	"k8s.io/kubernetes/test/e2e/framework/config"
	_ "k8s.io/kubernetes/test/e2e/framework/debug/init"
	"k8s.io/kubernetes/test/e2e/framework/testfiles"
	_ "k8s.io/kubernetes/test/e2e/instrumentation"
	e2etestingmanifests "k8s.io/kubernetes/test/e2e/testing-manifests"
)

// outcome receives the overall result from ginkgo.
type outcome struct{ failed bool }

func (o *outcome) Fail() { o.failed = true }

// test is one row of the table.
type test struct{ file, text string }

// readTests reads the table of tests and skips its header.
func readTests(path string) ([]test, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var tests []test
	lines := bufio.NewScanner(file)
	lines.Scan()
	for lines.Scan() {
		columns := strings.Split(lines.Text(), "\t")
		if len(columns) < 2 {
			return nil, fmt.Errorf("%s: line has fewer than two columns: %q", path, lines.Text())
		}
		tests = append(tests, test{columns[0], columns[1]})
	}
	return tests, lines.Err()
}

// focus returns ginkgo's focus patterns. A spec's full text ends with the test's description and
// its labels in brackets.
func focus(tests []test) []string {
	expressions := make([]string, 0, len(tests))
	for _, t := range tests {
		expressions = append(expressions, regexp.QuoteMeta(t.text)+`( \[[^\]]*\])*$`)
	}
	return expressions
}

// report writes a spec's line, with the reason if it failed or was skipped.
func report(results io.Writer, spec ginkgo.SpecReport) error {
	unmatched := spec.State.Is(types.SpecStateSkipped|types.SpecStatePending) && spec.NumAttempts == 0
	if spec.LeafNodeType != types.NodeTypeIt || unmatched {
		return nil
	}
	word := "FAIL"
	switch spec.State {
	case types.SpecStatePassed:
		word = "PASS"
	case types.SpecStateSkipped:
		word = "SKIP"
	}
	_, file, _ := strings.Cut(spec.LeafNodeLocation.FileName, "test/e2e/")
	_, err := fmt.Fprintf(results, "%s\t%s\t%s\t%.1fs\t%s\n", word, file, spec.LeafNodeText, spec.RunTime.Seconds(),
		strings.Join(strings.Fields(spec.Failure.Message), " "))
	return err
}

func main() {
	table := flag.String("tests", "", "TSV file of the tests to run; the first two columns are file and description")
	path := flag.String("results", "/dev/stdout", "file for the results")
	config.CopyFlags(config.Flags, flag.CommandLine)
	framework.RegisterCommonFlags(flag.CommandLine)
	framework.RegisterClusterFlags(flag.CommandLine)
	// There are no nodes or system pods to wait for.
	for name, value := range map[string]string{"provider": "skeleton", "num-nodes": "0",
		"minStartupPods": "-1", "allowed-not-ready-nodes": "-1", "dump-logs-on-failure": "false"} {
		if err := flag.Set(name, value); err != nil {
			fmt.Fprintln(os.Stderr, name, err)
			os.Exit(2)
		}
	}
	flag.Parse()
	var tests []test
	if *table != "" {
		var err error
		if tests, err = readTests(*table); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(2)
		}
	}
	results, err := os.Create(*path)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	defer results.Close()

	testfiles.AddFileSource(e2etestingmanifests.GetE2ETestingManifestsFS())
	framework.AfterReadingAllFlags(&framework.TestContext)
	framework.TestContext.IPFamily = "ipv4"
	commontest.CurrentSuite = commontest.E2E
	gomega.RegisterFailHandler(framework.Fail)

	ginkgo.ReportAfterEach(func(spec ginkgo.SpecReport) { framework.ExpectNoError(report(results, spec)) })
	suite, reporter := framework.CreateGinkgoConfig()
	suite.FocusStrings = append(suite.FocusStrings, focus(tests)...)
	var result outcome
	ginkgo.RunSpecs(&result, "Kubernetes e2e tests without nodes", suite, reporter)
	if result.failed {
		os.Exit(1)
	}
}
