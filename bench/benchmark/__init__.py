"""The benchmarks behind the figures of README.md and docs/.

    table       every scenario with its arguments: start here
    arguments   their defaults and checks
    scenarios/  the measurements
    cluster     starts Pontoon and etcd
    kvbench     runs the unmodified Go clients
    report      prints the figures
    session     the temporary directory and the child processes of one run
    process     one child process, and its counters in /proc
    cli         the command line

To add a scenario, write a function in scenarios/ and give it a row in the table.
"""
