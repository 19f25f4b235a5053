// Conveniences for the forms of nodes, all of which also work without this script.
"use strict";
(() => {
  const KEYS = "ssh-keys";
  const DEBIAN = "https://cloud.debian.org/images/cloud";
  const UBUNTU = "https://cloud-images.ubuntu.com/releases";
  // Name, image, and the checksum file beside it.
  const SYSTEMS = [
    ["Debian 13", `${DEBIAN}/trixie/latest/debian-13-generic-ARCH.qcow2`, "SHA512SUMS"],
    ["Debian 12", `${DEBIAN}/bookworm/latest/debian-12-generic-ARCH.qcow2`, "SHA512SUMS"],
    ["Ubuntu 24.04", `${UBUNTU}/noble/release/ubuntu-24.04-server-cloudimg-ARCH.img`, "SHA256SUMS"],
  ];

  function suggestSystems(select) {
    const { image, checksum } = select.form.elements;
    for (const [name, template, checksums] of SYSTEMS) {
      for (const architecture of ["amd64", "arm64"]) {
        const url = template.replace("ARCH", architecture);
        const option = new Option(`${name} (${architecture})`, url, false, url === image.value);
        option.dataset.checksum = new URL(checksums, url);
        select.add(option);
      }
    }
    image.addEventListener("input", () => { select.value = ""; });
    select.closest("label").hidden = false;
    select.addEventListener("change", () => {
      image.value = select.value;
      checksum.value = select.selectedOptions[0].dataset.checksum ?? "";
    });
  }

  function rememberKeys(box) {
    const field = box.form.elements.ssh_key;
    const saved = localStorage.getItem(KEYS);
    box.closest("label").hidden = false;
    box.checked = saved !== null;
    // A rebuild without an image repeats the last deployment, and takes no keys.
    const fill = () => { field.value ||= saved ?? ""; };
    if (box.form.elements.image.required) fill();
    else box.form.addEventListener("change", fill, { once: true });
    box.form.addEventListener("submit", () => {
      const isPrivate = /PRIVATE KEY|PuTTY-User-Key-File/.test(field.value);
      if (!box.checked) localStorage.removeItem(KEYS);
      else if (field.value.trim() && !isPrivate) localStorage.setItem(KEYS, field.value);
    });
  }

  // The server never returns a password, so the page keeps it while the certificate is confirmed.
  async function enroll(event) {
    const form = event.target;
    if (form.getAttribute("action") !== "/enroll") return;
    event.preventDefault();
    const body = new URLSearchParams(new FormData(form, event.submitter));
    const main = document.getElementById("main");
    const button = event.submitter ?? form.querySelector("button");
    button.disabled = true;
    button.textContent = "Contacting the BMC…";
    try {
      const response = await fetch("/enroll", { method: "POST", body });
      if (response.redirected) return location.assign(response.url);
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      main.replaceChildren(...page.getElementById("main").childNodes);
      const password = main.querySelector("[name=password]");
      if (password) password.value = body.get("password");
      main.querySelector("[role=alert]")?.scrollIntoView({ block: "center" });
    } catch {
      button.disabled = false;
      button.textContent = "No response; try again";
    }
  }

  document.addEventListener("submit", enroll);
  document.querySelectorAll("#system").forEach(suggestSystems);
  document.querySelectorAll("#remember-keys").forEach(rememberKeys);
})();
