// Places the panels of a dashboard in their order, so that each row is full.

// `width` is in the columns of a small tile. A `tall` panel is as high as two tiles.
export interface Size { width: number; tall: boolean }
// `left` and `width` are shares of the dashboard's width. `row` counts from 0.
export interface Place { row: number; rows: number; left: number; width: number }

// A tall panel, or tiles above each other. `members` are their indices.
interface Stack extends Size { members: number[] }

const widthOf = (stacks: Stack[]) => stacks.reduce((sum, stack) => sum + stack.width, 0);

// Breaks stacks into as few rows as `columns` allow, and makes these about equally full.
function rowsOf(stacks: Stack[], columns: number) {
  const wrap = (limit: number) => stacks.reduce((rows: Stack[][], stack) => {
    const last = rows[rows.length - 1];
    if (last && widthOf(last) + stack.width <= limit) last.push(stack);
    else rows.push([stack]);
    return rows;
  }, []);
  let limit = columns;
  while (limit > 1 && wrap(limit - 1).length === wrap(columns).length) limit--;
  return wrap(limit);
}

// One or two tiles stand beside a tall panel, if there is room. More get rows of their own.
export function arrange(sizes: Size[], columns: number) {
  const runs: Stack[][] = [];
  sizes.forEach((size, index) => {
    if (sizes[index - 1]?.tall !== size.tall) runs.push([]);
    runs[runs.length - 1].push({ ...size, members: [index] });
  });
  const sections: Stack[][] = [[]];
  for (const run of runs) {
    const open = sections[sections.length - 1], width = Math.max(...run.map(each => each.width));
    if (run[0].tall) open.push(...run);
    else if (run.length > 2 || width + 2 > columns) sections.push(run, []);
    else open.push({ width, tall: false, members: run.flatMap(each => each.members) });
  }
  const places: Place[] = [];
  let row = 0;
  for (const found of sections.flatMap(section => rowsOf(section, columns))) {
    const rows = found.some(stack => stack.tall) ? 2 : 1;
    const stacks = rows > 1 ? found
      : found.flatMap(stack => stack.members.map(index => ({ ...sizes[index], members: [index] })));
    let left = 0;
    for (const { members, width: own } of stacks) {
      const width = own / widthOf(stacks);
      for (const [level, index] of members.entries()) {
        places[index] = { row: row + level, rows: rows / members.length, left, width };
      }
      left += width;
    }
    row += rows;
  }
  return places;
}

// Fills a screen that is `ratio` times as wide as high, with panels that come closest to 5 by 3.
export function arrangeOnWall(sizes: Size[], ratio: number, columnsMax: number) {
  const misfit = (places: Place[]) => {
    const height = Math.max(...places.map(({ row, rows }) => row + rows));
    return places.reduce((sum, { width, rows }) => sum + Math.log(ratio * width * height / rows * 3 / 5) ** 2, 0);
  };
  return Array.from({ length: columnsMax }, (_, index) => arrange(sizes, index + 1))
    .reduce((best, each) => (misfit(each) < misfit(best) ? each : best));
}
