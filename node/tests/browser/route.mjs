// A person at an HTTPRoute with an open `/`, and `/admin` behind the Policy `staff`. `system/kubernetes/routes/chromium.rs` runs this,
// with the Gateway's host, local address and CA in the variable INPUT.

import assert from "node:assert/strict";

import { SECRET, apply, ctl, launch, provider, resource } from "./setup.mjs";

const gateway = JSON.parse(process.env.INPUT);
const [HOME, ADMIN] = [`https://${gateway.host}/`, `https://${gateway.host}/admin?tab=orders`];
const company = await provider();
const [browser] = await Promise.all([
  launch(true, { gateway }),
  apply(
    { ...resource("Secret", "sso", {}), data: { value: SECRET } },
    resource("IdentityProvider", "company", {
      oidc: { issuerURL: company.url, clientID: "gateway", clientSecret: { fromSecret: "sso" } },
      tls: { trustedCAs: [company.ca] },
      admission: { matchAny: true },
      createUsers: true,
    }),
  ),
]);
const page = await browser.newPage();
page.setDefaultTimeout(60_000);
const seesBackend = () => page.getByText('{"upstream":"ok"}').waitFor();

try {
  await page.context().addCookies([{ name: "theme", value: "dark", url: HOME }]);
  assert.equal((await page.goto(HOME)).status(), 200);
  await seesBackend();

  await page.goto(ADMIN, { waitUntil: "commit" });
  await page.getByLabel("Account").fill("alice");
  await page.keyboard.press("Enter");
  await seesBackend();
  assert.equal(page.url(), ADMIN);
  assert.ok((await page.context().cookies(HOME)).some(({ name }) => name === "__Host-octelium"));

  await ctl("delete", "policy", "staff");
  const closed = await page.reload();
  assert.deepEqual([closed.status(), closed.headers()["x-octelium-error"]], [500, "ROUTE_INVALID"]);
  assert.equal((await page.goto(HOME)).status(), 200);
  await seesBackend();
} catch (error) {
  console.log(`At ${page.url()}:`, await page.content());
  throw error;
} finally {
  await browser.close();
}
