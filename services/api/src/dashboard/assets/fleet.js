// The fleet's page: fetches every row once, follows the changes, and shows what the filters leave of them.
"use strict";
(() => {
  const PAGE_ROWS = 100, RESET_EVERY = 2000;
  const element = (id) => document.getElementById(id);
  const search = element("search"), grouping = element("group"), pointed = element("pointed");
  const hint = pointed.textContent;
  const nodes = new Map();
  const query = new URLSearchParams(location.search), selected = new Set(), all = element("all");
  let states = [], state = query.get("state") || "", sort = query.get("sort") || "name", page = Number(query.get("page")) || 0;
  // The member applies these to each row, so a change loads the page again.
  const view = { select: query.get("select") || "", group: query.get("group") || "" };
  const FILTERS = {
    free: (node) => node.free,
    leased: (node) => node.leased,
    unfit: (node) => node.unfit,
    attention: (node) => node.problem || node.late,
    failed: (node) => node.phase === "failed",
    maintenance: (node) => node.maintenance,
  };
  const passes = (filter, node) => !filter || states[node.state].name === filter || FILTERS[filter]?.(node);
  let matching = [], drawn = new Map();
  let loaded = false, loading = 0, ordered = false, waiting = [], painted = false, resetAt = 0;

  const map = new NodeMap(element("cells"), {
    point: (node) => { pointed.textContent = node ? described(node) : hint; },
    open: (node, event) => {
      const url = `/nodes/${node.id}`;
      if (event.ctrlKey || event.metaKey) open(url, "_blank"); else location.assign(url);
    },
  });

  function described(node) {
    const parts = [node.label, `${states[node.state].name} for ${live.long(Date.now() - node.since)}`];
    if (node.owner) parts.push(node.owner);
    if (node.what) parts.push(`waits for ${node.what}`);
    if (node.conductor) parts.push(`conductor ${node.conductor}`);
    if (node.problem) parts.push(node.problem);
    return parts.join(" · ");
  }

  function take([id, name, version, place, since, group, cls, conductor, flags, what, waitSince, until, details, terms, section]) {
    const [power, image, address, hardware, problem, owner, allocation] = details;
    const known = nodes.get(id);
    // A row that was fetched may be older than one that was sent meanwhile.
    if (known && known.version > version) return;
    if (!known || known.name !== name) ordered = false;
    nodes.set(id, {
      id, name, version, state: place, since, group, class: cls, conductor, what, waitSince, until,
      power, image, address, hardware, problem, owner, allocation, section, why: problem || what,
      label: name || id, phase: flags & 4 ? "failed" : states[place].phase, maintenance: flags & 1, error: flags & 2,
      free: flags & 8, leased: flags & 16, unfit: flags & 32,
      sought: `${name.toLowerCase()} ${id}`, terms,
    });
  }

  function change({ rows, gone }) {
    for (const row of rows) take(row);
    for (const id of gone) nodes.delete(id);
    soon();
  }

  async function load() {
    resetAt = Date.now();
    loading++;
    try {
      await fetchRows();
    } finally {
      loading--;
      // What was told while rows were on their way is newer than they are.
      if (loaded && !loading) for (const missed of waiting.splice(0)) change(missed);
    }
    show();
  }

  async function fetchRows() {
    const answer = await fetch(`/fleet.json?${new URLSearchParams(view)}`);
    if (!answer.ok) throw new Error(`/fleet.json: ${answer.status}`);
    const fleet = await answer.json();
    states = fleet.states;
    const there = new Set(fleet.rows.map((row) => row[0]));
    for (const id of nodes.keys()) if (!there.has(id)) nodes.delete(id);
    for (const row of fleet.rows) {
      // Not what changed is new here, but who owns it.
      const known = nodes.get(row[0]);
      if (known && known.version === row[2]) nodes.delete(row[0]);
      take(row);
    }
    loaded = true;
  }

  // The ring moved, or too much happened to be told.
  function reset() {
    const pause = resetAt + RESET_EVERY - Date.now();
    if (pause <= 0) load().catch(failed);
    else if (!reset.planned) reset.planned = setTimeout(() => { reset.planned = 0; load().catch(failed); }, pause);
  }

  function failed(error) {
    element("listed").textContent = `The fleet cannot be fetched (${error.message}); trying again`;
    setTimeout(() => load().catch(failed), 3000);
  }

  function soon() {
    if (painted || !loaded) return;
    painted = true;
    requestAnimationFrame(() => { painted = false; show(); });
  }

  const collator = new Intl.Collator(undefined, { numeric: true });

  // A node keeps its place on the map for as long as no node comes or goes.
  function order() {
    const all = [...nodes.values()].sort((a, b) => collator.compare(a.label, b.label));
    nodes.clear();
    for (const node of all) nodes.set(node.id, node);
    ordered = true;
  }

  function show() {
    const begun = performance.now(), now = Date.now();
    if (!ordered) order();
    const text = search.value.trim().toLowerCase();
    const bare = text.replace(/[:-]/g, "");
    const counts = new Map([["", nodes.size]]);
    const count = (name) => counts.set(name, (counts.get(name) || 0) + 1);
    const groups = new Map(), found = [];
    for (const node of nodes.values()) {
      node.late = node.until > 0 && (now - node.waitSince) * 2 > node.until - node.waitSince;
      count(states[node.state].name);
      for (const name in FILTERS) if (FILTERS[name](node)) count(name);
      const fits = (!text || (node.sought.includes(text) || node.terms.includes(bare))) && passes(state, node);
      node.faded = !fits;
      if (fits) found.push(node);
      const name = node.section;
      if (!groups.has(name)) groups.set(name, []);
      groups.get(name).push(node);
    }
    element("map").hidden = nodes.size === 0;
    map.show([...groups].sort(([a], [b]) => collator.compare(a, b))
      .map(([name, members]) => ({ name, nodes: members })));
    chips(counts);
    list(found);
    // For whoever measures: how long it takes to show a change.
    element("map").dataset.shown = String(nodes.size);
    element("map").dataset.milliseconds = (performance.now() - begun).toFixed(1);
  }

  function chips(counts) {
    for (const chip of element("states").children) {
      const name = chip.dataset.state;
      const count = counts.get(name) || 0;
      chip.querySelector("b").textContent = count.toLocaleString("en").replaceAll(",", "\u202f");
      chip.hidden = count === 0 && name !== state && name !== "";
      if (name === state) chip.setAttribute("aria-current", "true"); else chip.removeAttribute("aria-current");
    }
  }

  function line(node) {
    const line = document.createElement("tr");
    const cell = (content, name) => {
      const cell = line.insertCell();
      if (name) cell.className = name;
      cell.append(content);
    };
    const make = (tag, properties) => Object.assign(document.createElement(tag), properties);
    if (all) cell(make("input", { type: "checkbox", value: node.id, ariaLabel: `Select ${node.label}` }));
    cell(make("a", { href: `/nodes/${node.id}`, textContent: node.label }));
    const chip = make("span", { className: `chip ${node.phase}` });
    chip.append(make("span", { className: "mark", ariaHidden: "true", textContent: states.find((it) => it.phase === node.phase).mark }), states[node.state].name);
    cell(chip);
    if (node.maintenance) line.lastChild.append(" ", make("span", { className: "chip", textContent: "maintenance" }));
    if (node.unfit) line.lastChild.append(" ", make("span", { className: "chip failed", textContent: "unfit" }));
    const at = new Date(node.since).toISOString();
    const since = make("time", { dateTime: at, title: at, textContent: live.long(Date.now() - node.since) });
    since.dataset.relative = "for";
    cell(since, "right");
    for (const key of ["why", "owner", "allocation", "power", "image", "address", "hardware", "group", "class", "conductor"]) cell(node[key], key === "why" && key);
    return line;
  }

  // `found` is in the order of names.
  function list(found) {
    const key = sort.replace("-", ""), descending = sort.startsWith("-");
    const text = (node) => key === "state" ? states[node.state].name : String(node[key]);
    if (key === "since") found.sort((a, b) => b.since - a.since);
    else if (key !== "name") found.sort((a, b) => collator.compare(text(a), text(b)));
    if (descending) found.reverse();
    matching = found;
    for (const id of selected) if (!nodes.has(id)) selected.delete(id);
    page = Math.max(0, Math.min(page, Math.ceil(found.length / PAGE_ROWS) - 1));
    const first = page * PAGE_ROWS, shown = found.slice(first, first + PAGE_ROWS), body = element("list").tBodies[0];
    // Rows that have not changed stay in place, so that focus and clicks are not lost.
    drawn = new Map(shown.map((node) => [node, drawn.get(node) || line(node)]));
    const kept = new Set(drawn.values());
    for (const row of [...body.rows]) if (!kept.has(row)) row.remove();
    [...drawn].forEach(([node, row], index) => {
      if (body.rows[index] !== row) body.insertBefore(row, body.rows[index] || null);
      if (all) row.querySelector("input").checked = selected.has(node.id);
    });
    for (const header of element("list").querySelectorAll("th[data-key]")) {
      header.ariaSort = header.dataset.key === key ? (descending ? "descending" : "ascending") : null;
    }
    if (all) all.checked = found.length > 0 && found.every((node) => selected.has(node.id));
    element("previous").hidden = page === 0;
    element("next").hidden = first + PAGE_ROWS >= found.length;
    if (nodes.size || view.select) {
      const count = found.length > PAGE_ROWS ? `${first + 1} to ${first + shown.length} of ${found.length}` : `${found.length} of ${nodes.size}`;
      element("listed").textContent = `${count} nodes${selected.size ? `, ${selected.size} selected` : ""}`;
    }
  }

  function navigate(event, change) {
    if (!loaded || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    change();
    const pairs = Object.entries({ ...view, q: search.value, state, sort: sort === "name" ? "" : sort, page }).filter(([, value]) => value);
    history.replaceState(null, "", pairs.length ? `/?${new URLSearchParams(pairs)}` : "/");
    soon();
  }

  element("previous").addEventListener("click", (event) => navigate(event, () => page--));
  element("next").addEventListener("click", (event) => navigate(event, () => page++));
  element("list").tHead.addEventListener("click", (event) => {
    const key = event.target.closest("a")?.parentElement.dataset.key;
    if (key) navigate(event, () => { sort = sort === key ? `-${key}` : key; page = 0; });
  });
  element("list").addEventListener("change", ({ target }) => {
    for (const id of target === all ? matching.map((node) => node.id) : [target.value]) {
      if (target.checked) selected.add(id); else selected.delete(id);
    }
    soon();
  });
  element("selection").addEventListener("formdata", ({ formData }) => selected.forEach((id) => formData.append("node", id)));
  if (all) all.hidden = false;
  element("grouping").hidden = false;
  search.addEventListener("input", soon);
  search.form.addEventListener("submit", (event) => {
    search.form.elements.state.value = state;
    if (element("select").value === view.select && grouping.value === view.group) navigate(event, () => {});
  });
  grouping.addEventListener("change", () => search.form.requestSubmit());
  // A step becomes late without any event.
  setInterval(soon, 5000);
  element("states").addEventListener("click", (event) => {
    const chip = event.target.closest("a.state");
    if (chip) navigate(event, () => { state = chip.dataset.state === state ? "" : chip.dataset.state; page = 0; });
  });
  addEventListener("keydown", (event) => {
    if (event.key === "/" && !event.target.matches("input, textarea, select")) { event.preventDefault(); search.focus(); }
  });

  // A stream that is opened again goes on from there, and no row is fetched anew.
  function told(tip) {
    document.body.dataset.live = `/fleet/live?${new URLSearchParams({ ...view, ...tip })}`;
  }

  live.on("rows", (changes) => { told(changes.tip); loaded && !loading ? change(changes) : waiting.push(changes); });
  live.on("reset", (tip) => { told(tip); reset(); });
  live.on("begin", (tip) => { told(tip); load().catch(failed); });
})();
