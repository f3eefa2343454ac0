"""The installed package, the manual's programs, the job queue and the TypeScript tests."""

import asyncio
import os
import re
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import jobs
import pontoon
import pytest
from faults import Faults, serve
from servers import PASSWORD, ROOT, USER, Servers


def test_the_client_is_installed_without_the_binary() -> None:
    installed = Path(pontoon.__file__).parent
    assert not installed.is_relative_to(ROOT)
    assert (installed / "py.typed").exists()
    assert f'\nversion = "{version("pontoon")}"\n' in (ROOT / "Cargo.toml").read_text()
    with pytest.raises(pontoon.Error, match="only the client"):
        pontoon.start()


@pytest.mark.parametrize("page", ["README.md", "docs/python.md"])
def test_the_manual_s_programs_print_what_it_says(servers: Servers, page: str) -> None:
    manual = (ROOT / page).read_text()
    programs = re.findall(
        r"```python\n(.*?)```\n\n```text\n(.*?)```", manual, re.DOTALL
    )
    assert len(programs) == manual.count("```python") > 0
    for program, printed in programs:
        assert "127.0.0.1:2379" in program
        command = [
            sys.executable,
            "-c",
            program.replace("127.0.0.1:2379", servers.plain),
        ]
        ran = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (ran.stderr, ran.stdout, ran.returncode) == ("", printed, 0)


def test_the_job_queue_s_commands(servers: Servers) -> None:
    program = [sys.executable, jobs.__file__, "--addr", servers.plain]
    workers = [subprocess.Popen([*program, "work"]) for _ in range(2)]
    try:
        texts = ["word " * count for count in range(8)]
        results = subprocess.check_output([*program, "submit", *texts], text=True)
    finally:
        for worker in workers:
            worker.kill()
            worker.wait()
    assert results.splitlines() == [f"{count} words" for count in range(8)]
    assert not list(pontoon.connect(servers.plain).scan("jobs/"))


def test_a_job_whose_lease_ends_finishes_once(servers: Servers) -> None:
    async def main() -> None:
        async with pontoon.connect_async(servers.plain) as db:
            result = asyncio.create_task(jobs.submit(db, b"text"))
            stalled = await jobs.take(db, lease_seconds=0.1)
            taken_over = await jobs.take(db, lease_seconds=60)
            assert not await jobs.finish(db, stalled, "late")
            assert await jobs.finish(db, taken_over, "in time")
            assert await result == b"in time"

    asyncio.run(main())


def test_typescript(servers: Servers, faults: Faults) -> None:
    with serve(faults.control) as control:
        environment = {
            "APPS_PROXY": f"https://{servers.proxy}",
            "APPS_NODES": ",".join(f"https://{node}" for node in servers.nodes),
            "APPS_FAULTY": faults.url,
            "APPS_CA": str(servers.ca),
            "APPS_USER": USER,
            "APPS_PASSWORD": PASSWORD,
            "APPS_CERT": str(servers.directory / f"{USER}.pem"),
            "APPS_KEY": str(servers.directory / f"{USER}.key"),
            "APPS_PLAIN": f"http://{servers.plain}",
            "APPS_CONTROL": control,
        }
        ran = subprocess.run(
            ROOT / "clients/typescript/test/run",
            env=os.environ | environment,
            stdout=subprocess.PIPE,
            text=True,
            check=False,
        )
    print(ran.stdout)
    assert ran.returncode == 0
    assert re.search(r"typescript: [1-9]\d* passed, 0 failed$", ran.stdout)
