// Style sheets and pictures are imported for esbuild, which bundles them.

declare module "*.css";

declare module "*.svg" {
  const url: string;
  export default url;
}
