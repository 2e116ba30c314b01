// SPDX-License-Identifier: Apache-2.0
// Runs the formatter of TypeScript, which has no command of its own, on TypeScript and JavaScript files. It also
// reports long lines and nested conditional expressions. Exits with 1 if it reports something.
//
//     node format.mjs TYPESCRIPT-PACKAGE --check|--fix FILE...
import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const MAX_COLUMNS = 120;

const [typescript, mode, ...files] = process.argv.slice(2);
const ts = createRequire(import.meta.url)(typescript);

const SETTINGS = {
  ...ts.getDefaultFormatCodeSettings("\n"),
  indentSize: 2,
  tabSize: 2,
  insertSpaceAfterFunctionKeywordForAnonymousFunctions: true,
  insertSpaceAfterOpeningAndBeforeClosingEmptyBraces: false,
};

function format(file, text) {
  const host = {
    getCompilationSettings: () => ({ allowJs: true }),
    getScriptFileNames: () => [file],
    getScriptVersion: () => "1",
    getScriptSnapshot: () => ts.ScriptSnapshot.fromString(text),
    getCurrentDirectory: () => ".",
    getDefaultLibFileName: ts.getDefaultLibFilePath,
  };
  const service = ts.createLanguageService(host, undefined, ts.LanguageServiceMode.Syntactic);
  let formatted = text;
  for (const { span, newText } of service.getFormattingEditsForDocument(file, SETTINGS).reverse()) {
    formatted = formatted.slice(0, span.start) + newText + formatted.slice(span.start + span.length);
  }
  return formatted;
}

function report(file, lineIndex, problem) {
  console.log(`${file}:${lineIndex + 1}: ${problem}`);
  process.exitCode = 1;
}

function checkLines(file, text) {
  const lines = text.split("\n");
  const difference = format(file, text).split("\n").findIndex((line, index) => line !== lines[index]);
  if (difference >= 0) report(file, difference, "not formatted (make format)");
  for (const [index, line] of lines.entries()) {
    if ([...line].length > MAX_COLUMNS) report(file, index, `longer than ${MAX_COLUMNS} columns`);
  }
}

function checkConditionals(file, text) {
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest);
  function visit(node, isInConditional) {
    const isConditional = ts.isConditionalExpression(node);
    if (isConditional && isInConditional) {
      report(file, source.getLineAndCharacterOfPosition(node.getStart(source)).line, "nested conditional expression");
    }
    ts.forEachChild(node, (child) => visit(child, isInConditional || isConditional));
  }
  visit(source, false);
}

for (const file of files) {
  const text = readFileSync(file, "utf8");
  if (mode === "--fix") {
    const formatted = format(file, text);
    if (formatted !== text) writeFileSync(file, formatted);
  } else {
    checkLines(file, text);
    checkConditionals(file, text);
  }
}
