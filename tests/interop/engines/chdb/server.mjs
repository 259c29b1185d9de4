// Serves chDB, which is ClickHouse as a library, like the HTTP interface of a single server:
// node server.mjs PORT FOLDER. It checks no password.
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { Session } from "chdb";

const [port, folder] = process.argv.slice(2);
const session = new Session(folder);
const NATIVE = " FORMAT Native\n", OF_HTTP = ["wait_end_of_query"];
const applied = new Set();

function run(url, body) {
  for (const [name, value] of new URL(url, "http://localhost").searchParams) {
    const statement = `SET ${name} = '${value}'`;
    if (!OF_HTTP.includes(name) && !applied.has(statement)) session.query(statement);
    applied.add(statement);
  }
  const end = body.indexOf(NATIVE);
  if (end < 0) return session.query(body.toString(), "TabSeparated");
  // The library takes statements as text, so binary rows go through a file.
  const file = `${folder}/insert.native`;
  writeFileSync(file, body.subarray(end + NATIVE.length));
  return session.query(`${body.subarray(0, end)} FROM INFILE '${file}' FORMAT Native`);
}

createServer((request, response) => {
  const parts = [];
  request.on("data", part => parts.push(part)).on("end", () => {
    try {
      response.end(run(request.url, Buffer.concat(parts)));
    } catch (error) {
      response.writeHead(500).end(error.message.replace("Query failed: ", ""));
    }
  });
}).listen(Number(port), "127.0.0.1");
