// The parts of dygraphs (https://dygraphs.com) that the console uses. Debian ships no types for it.
declare module "dygraphs" {
  export default class Dygraph {
    static PLUGINS: unknown[];
    static Plugins: Record<"Axes" | "Grid", unknown>;
    static Plotters: { linePlotter: unknown };
    static dateTicker: unknown;
    constructor(element: HTMLElement, data: unknown[], options: object);
    updateOptions(options: object): void;
    resize(): void;
    destroy(): void;
    toDomXCoord(time: number): number;
    toDataXCoord(pixels: number): number;
    toDomYCoord(value: number): number;
    toDataYCoord(pixels: number): number;
    getArea(): { x: number; y: number; w: number; h: number };
  }
}
