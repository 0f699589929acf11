"use strict";
// Pages have times in UTC. People read them in the zone of their browser, which the footer names. The titles keep UTC.

function showLocalTimes(page) {
  for (const time of page.querySelectorAll("time")) {
    const at = new Date(time.dateTime);
    const local = new Date(at.getTime() - at.getTimezoneOffset() * 60000);
    time.title = time.textContent;
    time.textContent = local.toISOString().slice(0, 19).replace("T", " ");
  }
  const offset = new Date().toLocaleTimeString("en", { timeZoneName: "shortOffset" }).split(" ").pop().replace("GMT", "UTC");
  const { timeZone } = new Intl.DateTimeFormat().resolvedOptions();
  page.getElementById("zone").textContent = timeZone === "UTC" ? timeZone : `${timeZone} (${offset})`;
}

showLocalTimes(document);
