// Marks the tables that are too wide for a phone: those that overflow, and those that would squeeze
// sentences into three or more columns. There, site.css shows each of their rows as a list, in
// which every cell has the heading of its column.
"use strict";

for (const table of document.querySelectorAll(".table-wrapper > table")) {
  const headings = [...table.querySelectorAll("th")].map((cell) => cell.textContent.trim());
  const cells = [...table.querySelectorAll("td")];
  for (const cell of cells) cell.dataset.heading = headings[cell.cellIndex];
  const isSentence = (cell) => cell.cellIndex > 0 && cell.textContent.length > 30;
  const isCramped = headings.length > 2 && cells.some(isSentence);

  let measuredAt = null; // the width of the page; a phone also reports changes of its height
  const measure = () => {
    const width = table.parentElement.clientWidth;
    if (width === measuredAt) return;
    measuredAt = width;
    table.classList.remove("too-wide");
    table.classList.toggle("too-wide", isCramped || table.parentElement.scrollWidth > width + 1);
  };
  // The page's fonts decide how wide the cells are.
  addEventListener("load", async () => {
    await document.fonts.ready;
    measure();
    // The sidebar changes the width too, without a change of the window.
    new ResizeObserver(() => requestAnimationFrame(measure)).observe(table.parentElement);
  });
}
