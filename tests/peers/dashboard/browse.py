"""Uses the dashboard as an operator does, in a real browser.

browse.py BROWSER LINK: LINK is one of `holdfast web login`. Prints "open" once the overview is shown, and then waits for a
failure to appear on the page by itself. Prints results as JSON, and exits with 1 if something is wrong.
"""

import json
import re
import sys
import time

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import sync_playwright

FAILURE_WITHIN_MS = 60_000
# Without these, Chromium talks to its maker.
QUIET = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync"]

wrong = []


def check(holds, text):
    if not holds:
        wrong.append(text)


def watch(page):
    page.on("console", lambda m: m.type in ("error", "warning") and wrong.append(f"{page.url}: console: {m.text}"))
    page.on("pageerror", lambda e: wrong.append(f"{page.url}: {e}"))
    page.on("request", lambda r: check(r.url.startswith(base), f"{page.url} loads {r.url}"))


def examine(page, path):
    """No finding of axe-core, and nothing wider than the screen."""
    page.goto(base + path)
    for finding in Axe().run(page).response["violations"]:
        wrong.append(f"{path}: {finding['id']}: {[node['html'][:200] for node in finding['nodes']][:3]}")
    measure(page, path)


def measure(page, path):
    wide, screen = page.evaluate("[document.documentElement.scrollWidth, innerWidth]")
    check(wide <= screen, f"{path} is {wide} pixels wide on a screen of {screen}")


browser_path, link, token = sys.argv[1:]
base = re.match(r"https?://[^/]+", link).group()
with sync_playwright() as playwright:
    browser = playwright.chromium.launch(executable_path=browser_path, args=QUIET, chromium_sandbox=False)
    # The cluster's own authority signs the certificate.
    context = browser.new_context(viewport={"width": 1280, "height": 800}, locale="en-US", ignore_https_errors=True)
    page = context.new_page()
    watch(page)
    page.goto(link)
    page.get_by_role("button", name="Log in").click()
    page.wait_for_url(base + "/")
    page.wait_for_selector("#live.good")
    check("All is well." in page.inner_text("h1"), f"the overview says {page.inner_text('h1')}")
    page.evaluate("window.isSamePage = true")
    print("open", flush=True)

    row = page.wait_for_selector("tr[id^=failure-]", timeout=FAILURE_WITHIN_MS)
    appeared_at = time.time()
    check(page.evaluate("window.isSamePage"), "the page was loaded again")
    number = int(row.get_attribute("id").split("-")[1])
    page.click(f"#failure-{number} td a")
    page.wait_for_url(f"{base}/failures/{number}")
    page.get_by_text("Safe to start elsewhere").wait_for()
    for phase in ["Detection", "Decision", "Fencing"]:
        check(page.locator(".phases th", has_text=phase).count() == 1, f"the story lacks {phase}")
    page.get_by_role("button", name="Acknowledge").click()
    page.wait_for_selector("#acknowledged")

    page.get_by_role("link", name="中文").click()
    page.wait_for_selector("html[lang=zh-CN]")
    check("故障" in page.inner_text("h1"), f"in Chinese: {page.inner_text('h1')}")
    page.get_by_role("link", name="English").click()
    page.wait_for_selector("html[lang=en]")

    # The list of silences appears while somebody types.
    page.goto(base + "/silences")
    page.fill("textarea", "alert=Typed")
    other = context.new_page()
    watch(other)
    other.goto(base + "/silences")
    other.fill("textarea", "alert=NodeDead")
    other.get_by_role("button", name="Add a silence").click()
    page.wait_for_selector("tr[id^=silence-]")
    check(page.input_value("textarea") == "alert=Typed", "the refresh has changed what was typed")
    other.close()
    page.goto(f"{base}/failures/{number}")

    node = page.locator("h1 a").inner_text()
    paths = ["/", "/failures", f"/failures/{number}", "/alerts", "/silences", "/nodes", f"/nodes/{node}", "/workloads",
             "/availability?by=node", "/events", "/events?audit=1"]
    page.goto(base + "/workloads")
    paths += [link.get_attribute("href") for link in page.locator("tbody td:first-child a").all()[:1]]
    for path in paths:
        examine(page, path)
    telephone = browser.new_context(
        viewport={"width": 360, "height": 740}, locale="zh-CN", color_scheme="dark", ignore_https_errors=True,
        storage_state=context.storage_state())
    page = telephone.new_page()
    watch(page)
    for path in ["/", f"/failures/{number}", "/workloads", "/alerts", "/availability"]:
        examine(page, path)

    # Users bring long words: as names, labels, paths and descriptions.
    word = "W" * 63
    alerts = [{"labels": {"alertname": word, "severity": "critical", "instance": f"{word}{n}", word: word * 3},
               "annotations": {"summary": word * 3, "description": f"- /{word * 3}", "runbook_url": word * 3}}
              for n in range(2)]
    answer = context.request.post(base + "/api/v2/alerts", data=alerts, headers={"Authorization": f"Bearer {token}"})
    check(answer.ok, f"the alerts are refused: {answer.text()}")
    page.goto(f"{base}/silences?matchers=a%3D{word * 3}&comment={word * 3}")
    page.click("form.fields button")
    page.wait_for_selector("#notice")
    page.goto(base + "/alerts")
    page.get_by_text(f"instance={word}1").first.wait_for()
    for path in paths:
        page.goto(base + path)
        page.evaluate("document.querySelectorAll('details').forEach((details) => { details.open = true; })")
        measure(page, path)
    browser.close()

print(json.dumps({"failure": number, "appeared_at": appeared_at, "wrong": wrong}))
sys.exit(1 if wrong else 0)
