"""An HTTP/2 write load generator that uses httpx or libcurl. See tests/rolls/src/writers.rs."""

import asyncio
import json
import os
import select
import ssl
import sys
import time

import httpx
import pycurl

URL, CA, BODY = os.environ["URL"], os.environ["CA"], os.environ["BODY"]
LANES, PAUSE = int(os.environ["LANES"]), int(os.environ["PAUSE_MS"]) / 1000
HEADERS = {"Authorization": "Bearer " + os.environ["TOKEN"], "Content-Type": "application/json"}


def stopped():
    return bool(select.select([sys.stdin], [], [], 0)[0])


def report(began, error):
    print(json.dumps({"at": int(began * 1e6), "us": int((time.time() - began) * 1e6), "error": error}))


async def with_httpx():
    async def lane(client):
        while not stopped():
            began = time.time()
            try:
                (await client.post(URL, content=BODY)).raise_for_status()
                report(began, "")
            except Exception as error:
                report(began, repr(error))
            await asyncio.sleep(PAUSE)

    verify = ssl.create_default_context(cafile=CA)
    options = dict(http1=False, http2=True, verify=verify, headers=HEADERS, trust_env=False)
    async with httpx.AsyncClient(timeout=30, **options) as client:
        await asyncio.gather(*(lane(client) for _ in range(LANES)))


def curl_handle():
    handle = pycurl.Curl()
    for option, value in {
        pycurl.URL: URL,
        pycurl.CAINFO: CA,
        pycurl.PROXY: "",
        pycurl.POSTFIELDS: BODY,
        pycurl.HTTPHEADER: [f"{name}: {value}" for name, value in HEADERS.items()],
        pycurl.HTTP_VERSION: pycurl.CURL_HTTP_VERSION_2_0,
        pycurl.PIPEWAIT: True,
        pycurl.FAILONERROR: True,
        pycurl.TIMEOUT: 30,
        pycurl.WRITEFUNCTION: len,
    }.items():
        handle.setopt(option, value)
    return handle


def with_curl():
    multi = pycurl.CurlMulti()
    due = {curl_handle(): 0 for _ in range(LANES)}
    began = {}
    while began or not stopped():
        for handle in [h for h, at in due.items() if at <= time.time() and not stopped()]:
            del due[handle]
            began[handle] = time.time()
            multi.add_handle(handle)
        multi.perform()
        _, done, failed = multi.info_read()
        for handle, _, error in [(handle, 0, "") for handle in done] + failed:
            report(began.pop(handle), error)
            multi.remove_handle(handle)
            due[handle] = time.time() + PAUSE
        if began:
            multi.select(0.005)
        else:
            time.sleep(max(0, min(due.values()) - time.time()))


if sys.argv[1] == "httpx":
    asyncio.run(with_httpx())
else:
    with_curl()
